import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import type { RefusalReason } from '../../core/redis-refusals.ts'
import type { Body } from '../peers/requests.ts'
import type { ClusterView, NodeLoad, NodeStatus } from './cluster-view.ts'
import { HotKeys } from './collect/hot-keys.ts'
import { LoadRecorder, loadStepSeconds, type Meters, sumLoads } from './collect/load-recorder.ts'
import { sanitizeMessage } from './collect/sanitize-message.ts'
import { sharedResult } from './collect/shared-result.ts'
import { SlowRequests } from './collect/slow-requests.ts'
import {
  type Answers,
  type AskPeer,
  StatusExchange,
  statusReply
} from './collect/status-exchange.ts'
import { type ClusterDescription, describeCluster } from './describe-cluster.ts'
import { AlarmWatch, type Vitals } from './history/alarm-watch.ts'
import type { History } from './history/history.ts'
import type { ClusterLoad, Overview } from './schemas.ts'

/** What the overview needs from its node. */
export interface OverviewSources {
  readonly selfId: string
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly history: History
  readonly ask: AskPeer
  /** All other nodes. */
  readonly others: () => readonly string[]
  /** The other nodes that are up. */
  readonly peers: () => readonly string[]
  /** The nodes that know what this node and its partners lack: those partners, and the holders of hints for any of them. */
  readonly witnesses: () => readonly string[]
  /** Whether the heartbeats show that this node or one of its partners is down or catching up. */
  readonly isPartnerInDoubt: () => boolean
  /** Updates the figures that need I/O. */
  readonly measure: () => Promise<void>
  readonly status: (load: NodeLoad) => NodeStatus
  readonly meters: () => Meters
  /** Null while the node starts or stops. */
  readonly vitals: () => Vitals | null
  readonly change: () => Promise<Overview['change']>
  readonly view: (answers: Answers) => Omit<ClusterView, 'change' | 'hasAskedAll' | 'history'>
}

const tickMs = 2000
/** How long callers share a result, per node of the cluster. This bounds the cost however many callers there are. */
const keepMsPerNode = 20
/** The shortest time between two refreshes of the partners' description. */
const refreshMsMin = 500
/** A node counts as being scraped for this long after a scrape, and shows a description that is no older. */
const scrapedForMs = 150_000

/** Describes the cluster on demand. It sends no message until a description is requested. */
export class OverviewService {
  readonly load = new LoadRecorder()
  readonly hotKeys: HotKeys
  /** The Redis transactions with several keys that this node has run since its start. */
  transactionsAcrossKeys = 0
  /** The Redis commands that this node has refused since its start. */
  readonly redisRefusals = new Map<RefusalReason, number>()
  readonly slowRequests = new SlowRequests()
  /** Describes the cluster by asking all members. */
  collect: () => Promise<ClusterDescription>
  readonly #sources: OverviewSources
  readonly #exchange: StatusExchange
  readonly #alarms: AlarmWatch
  /** Asks the witnesses, and stores the result in `#partners`. */
  readonly #refreshPartners: () => void
  #partners: { readonly description: ClusterDescription; readonly atMs: number } | null = null
  #scrapedMs = -Infinity
  #timer: TimerHandle | null = null

  constructor(sources: OverviewSources) {
    const { selfId, clock, history } = sources
    this.#sources = sources
    this.hotKeys = new HotKeys(clock, sources.random)
    this.#alarms = new AlarmWatch(selfId, history, () => this.#viewOf(new Map()))
    this.#exchange = new StatusExchange({ clock, ask: sources.ask })
    this.collect = this.#sharedCollection()
    const refresh = sharedResult(
      clock,
      () => refreshMsMin,
      () => this.#askWitnesses()
    )
    // A request for the status reports such a failure. A scrape just lacks the figures.
    this.#refreshPartners = () =>
      void refresh().catch(() => {
        this.#partners = null
      })
  }

  /**
   * Describes this node and its partners for a scrape. It waits for no peer: it returns the latest refresh, and starts the next.
   * The numbers of keys are comparable only if they are of one moment, so this node's own status is as old as the others'.
   */
  describePartners(): ClusterDescription {
    this.#scrapedMs = this.#sources.clock.monotonic()
    this.#refreshPartners()
    const latest = this.#partners
    const isRecent = latest !== null && this.#scrapedMs - latest.atMs < scrapedForMs
    return isRecent ? latest.description : describeCluster(this.#viewOf(new Map()))
  }

  /** Makes the next `collect` ask the members again, even if an earlier one is still running. */
  forgetCollected(): void {
    this.collect = this.#sharedCollection()
  }

  /** Describes the cluster without asking a peer. It knows the peers only from their heartbeats. */
  describeAlone(): Overview {
    return describeCluster(this.#viewOf(new Map())).overview
  }

  /** Adds up the load of the chosen nodes, or of all, in the last `seconds`. */
  async collectLoad(
    seconds: number,
    step: number,
    chosen: readonly string[] | null
  ): Promise<ClusterLoad> {
    const { selfId, clock, ask, others } = this.#sources
    const isChosen = (id: string) => chosen?.includes(id) ?? true
    const stepSeconds = Math.ceil(step / loadStepSeconds) * loadStepSeconds
    // The nodes record their load at every tick, so there is no data for the time since the last one.
    const toMs = Math.floor((clock.now() - 100) / tickMs) * tickMs
    const fromMs = Math.floor((toMs / 1000 - seconds) / stepSeconds) * stepSeconds * 1000
    const ids = others().filter(isChosen)
    const replies = await Promise.all(
      ids.map((id) => ask(id, { kind: 'askLoad', fromMs, stepSeconds }))
    )
    const theirs = replies.flatMap((reply) =>
      reply?.kind === 'load' ? sanitizeMessage(reply.samples) : []
    )
    const own = isChosen(selfId) ? this.load.since(fromMs, stepSeconds) : []
    const samples = sumLoads([...own, ...theirs], fromMs, toMs, stepSeconds)
    const missing = ids.filter((_, i) => replies[i]?.kind !== 'load')
    return { stepSeconds, missing, samples }
  }

  answerLoad({ fromMs, stepSeconds }: Body<'askLoad'>): Body<'load'> {
    return { kind: 'load', samples: this.load.since(fromMs, stepSeconds) }
  }

  /** Answers a peer that is collecting the status. */
  async answerStatus(request: Body<'askStatus'>): Promise<Body<'nodeStatus'>> {
    this.#checkAlarms()
    await this.#sources.measure()
    return statusReply(this.#ownStatus, request.known)
  }

  /** Starts to record the load and to check the alarms, every two seconds. */
  start(): void {
    const { timers, clock, meters } = this.#sources
    this.load.tick(meters())
    this.#checkAlarms()
    this.#followPartners()
    // Ticks follow the wall clock, so that the steps of all nodes line up.
    const delayMs = tickMs - (clock.now() % tickMs)
    this.#timer = timers.set(() => this.start(), delayMs < tickMs / 10 ? delayMs + tickMs : delayMs)
  }

  stop(): void {
    this.#sources.timers.clear(this.#timer)
  }

  get #ownStatus(): NodeStatus {
    const { transactionsAcrossKeys } = this
    return this.#sources.status({
      ...this.load.current,
      hotKeys: this.hotKeys.top(),
      transactionsAcrossKeys,
      redisRefusals: [...this.redisRefusals].map(([reason, count]) => ({ reason, count }))
    })
  }

  #sharedCollection(): () => Promise<ClusterDescription> {
    const { clock, others } = this.#sources
    const keepMs = () => keepMsPerNode * (others().length + 1)
    return sharedResult(clock, keepMs, () => this.#collect())
  }

  async #collect(): Promise<ClusterDescription> {
    const { peers, change, measure } = this.#sources
    this.#checkAlarms()
    const [answers, running] = await Promise.all([
      this.#exchange.ask(peers(), peers()),
      change(),
      measure()
    ])
    return describeCluster({ ...this.#viewOf(answers), change: running, hasAskedAll: true })
  }

  /** Refreshes between the scrapes while a partner may be behind. A healing can be shorter than the interval of the scrapes. */
  #followPartners(): void {
    const { clock, isPartnerInDoubt } = this.#sources
    if (clock.monotonic() - this.#scrapedMs >= scrapedForMs) return
    const nodes = this.#partners?.description.overview.nodes ?? []
    const isAnyBehind = nodes.some(({ behind }) => behind.rows || behind.partitions)
    if (isAnyBehind || isPartnerInDoubt()) this.#refreshPartners()
  }

  async #askWitnesses(): Promise<void> {
    const { clock, peers, witnesses } = this.#sources
    const answers = await this.#exchange.ask(witnesses(), peers())
    this.#partners = {
      description: describeCluster(this.#viewOf(answers)),
      atMs: clock.monotonic()
    }
  }

  #viewOf(answers: Answers): ClusterView {
    const { selfId, view, history } = this.#sources
    const own = this.#ownStatus
    const clock = { offsetMs: own.figures.wallMs - own.figures.nowMs, errorMs: 0 }
    const all = new Map(answers).set(selfId, { ...own, clock })
    return { ...view(all), history: history.entries, change: null, hasAskedAll: false }
  }

  #checkAlarms(): void {
    const vitals = this.#sources.vitals()
    if (vitals !== null) this.#alarms.check(vitals)
  }
}
