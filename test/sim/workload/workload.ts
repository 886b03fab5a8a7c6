import { AnnealError } from '../../../core/errors.ts'
import { majority } from '../../../ring/replication.ts'
import { partitionOf } from '../../../ring/token.ts'
import type { QuorumSpec } from '../../../server/cluster/cluster-metadata.ts'
import type { Node } from '../../../server/node/node.ts'
import type { KeyView, WriteReceipt } from '../../../server/requests/data-service.ts'
import type { CollectedTombstones } from '../checks/collected-tombstones.ts'
import { keepsHintsOf, keyNamed } from '../checks/disk-inspection.ts'
import { KeyHistory, type WriteId, type WriteRecord } from '../checks/key-history.ts'
import type { LayoutHistory, RequestLayouts } from '../checks/layout-history.ts'
import type { Confirmation } from '../checks/quorum-overlap.ts'
import { hintsExpire, type LifeParameters, loosestMode } from '../life-parameters.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { wallClockStartMs } from '../world/virtual-time.ts'
import { Conditions } from './conditions.ts'
import { Lister } from './lister.ts'
import { ReplicaPlacement } from './replica-placement.ts'
import { answerInTime, waitLimitMs } from './timeouts.ts'
import { bucket, idOf, idsOf, payloadOf } from './written-values.ts'

const rememberedMax = 12
const burstMax = 8
const hotShare = 0.85
/**
 * After this many operations the next keys become hot. A key that stayed hot would hide lost writes and failed repairs
 * under newer writes.
 */
const hotOperations = 100
const listerPauseMs = 3000
/** The clients run for this long before the first fault. */
export const faultlessMs = 1500
/** A life with fewer successful operations has checked too little. */
const successShareMin = 0.1
const returnReadsMs = 4000
/** The longest transit time of a request between nodes. */
const transitMsMax = 2000
const shortTimeoutsMs = [5, 50, 300]
/** How far a response may exceed its timeout. */
const lateMsMax = 100
/** Longer than any life. */
const driftingMs = 3_600_000

/** A context that a client received, and the writes it had seen by then. */
interface Knowledge {
  readonly key: string
  readonly token: string
  readonly seen: ReadonlySet<WriteId>
}

/** The result of a read. */
export interface Shown {
  readonly ids: readonly WriteId[]
  readonly context: string | undefined
}

/** The state at the start of a request. */
interface Asked {
  readonly invokedMs: number
  readonly clockMs: number
  /** How many replicas had to answer. */
  readonly r: QuorumSpec
  readonly isAnyAlone: () => boolean
  /** Whether the node reached all holders of the key's hints throughout. */
  readonly reachesHints: () => boolean
  readonly layouts: () => RequestLayouts
}

/** The state at the start of a write. */
interface Started {
  readonly lives: ReadonlyMap<string, number>
  readonly layouts: () => RequestLayouts
}

export interface WorkloadReport {
  operations: number
  acknowledged: number
  failed: number
}

export interface WorkloadOptions {
  readonly cluster: SimCluster
  readonly parameters: LifeParameters
  readonly violation: (invariant: string, detail: string, history?: KeyHistory) => void
  /** The number of nodes that have lost acknowledged data. */
  readonly copiesLost: () => number
  /** Whether a node has died for good. */
  readonly hasDied: () => boolean
  readonly layouts: LayoutHistory
  readonly onAcknowledged: (history: KeyHistory) => void
  readonly collected: CollectedTombstones
}

/**
 * Simulated clients that read, write with and without contexts, delete and retry, on a few hot and many cold keys.
 * Every response is checked against the key's history.
 */
export class Workload {
  readonly histories = new Map<string, KeyHistory>()
  readonly report: WorkloadReport = { operations: 0, acknowledged: 0, failed: 0 }
  readonly #options: WorkloadOptions
  readonly #random: SeededRandom
  readonly #expiry: SeededRandom
  readonly #optionRandom: SeededRandom
  readonly #conditions: Conditions
  readonly #places: ReplicaPlacement
  /** The maximum clock skew between two nodes. */
  readonly #clocksApartMs: number
  readonly #knowledge = new Map<string, Knowledge[]>()
  readonly #keys: KeyHistory[] = []
  /** True until the first fault. A node that reports ready must not fail a request until then. */
  #isFaultless: boolean
  #lastId = 0
  #stopped = false
  #active = 0

  constructor(options: WorkloadOptions) {
    this.#options = options
    // Meetings with another cluster are faults, and they begin before the clients do.
    this.#isFaultless = options.parameters.meetingsPerMinute === 0
    this.#random = options.cluster.random.fork('workload')
    this.#expiry = options.cluster.random.fork('expiry')
    this.#optionRandom = options.cluster.random.fork('wishes')
    this.#conditions = new Conditions(this.#optionRandom)
    this.#places = new ReplicaPlacement(options.parameters.replicas)
    const { hotKeys, coldKeys, clockOffsetMaxMs, driftPpmMax, faults } = options.parameters
    const driftMs = (2 * driftPpmMax * driftingMs) / 1e6
    this.#clocksApartMs =
      faults.clockJump > 0 ? Number.POSITIVE_INFINITY : 2 * clockOffsetMaxMs + driftMs
    for (let i = 0; i < hotKeys + coldKeys; i++) {
      const name = `${i % 2 === 0 ? 'even' : 'odd'}/${i}`
      const history = new KeyHistory(name, loosestMode(options.parameters), () => this.#nowMs)
      this.histories.set(name, history)
      this.#keys.push(history)
    }
  }

  get active(): number {
    return this.#active
  }

  /** Starts the clients and runs them for `faultlessMs`. The faults may begin afterwards. */
  async start(): Promise<void> {
    const { clients, listers, pauseMs } = this.#options.parameters
    for (let i = 0; i < clients; i++) this.#later(this.#random, pauseMs, () => this.#operate())
    for (let i = 0; i < listers; i++) this.#startLister(i)
    await this.#options.cluster.time.advance(faultlessMs)
    this.#isFaultless = false
  }

  /** Stops the clients, and checks that enough of their operations have succeeded. */
  stop(): void {
    this.#stopped = true
    const { operations, failed } = this.report
    if (operations > 0 && operations - failed >= successShareMin * operations) return
    this.#options.violation('progress', `${failed} of ${operations} operations failed`)
  }

  /** Sends r=1 reads to a restarted node as soon as it answers. */
  askReturned(host: SimNode): void {
    for (let left = this.#options.parameters.returnReads; left > 0; left--) {
      this.#options.cluster.time.schedule(
        () => {
          if (this.#stopped || host.node?.servesData !== true || host.isPaused) return
          this.#active++
          void this.read(host.node, this.#anyKey(), 1, 0).finally(() => this.#active--)
        },
        this.#random.between(0, returnReadsMs)
      )
    }
  }

  #later(random: SeededRandom, pauseMs: number, operate: () => Promise<void>): void {
    this.#options.cluster.time.schedule(
      () => {
        if (this.#stopped) return
        void operate().finally(() => this.#later(random, pauseMs, operate))
      },
      random.between(0, 2 * pauseMs)
    )
  }

  #startLister(index: number): void {
    const { cluster, parameters, layouts, copiesLost, hasDied, violation } = this.#options
    const random = cluster.random.fork(`lister/${index}`)
    const mayHint = parameters.healing.hints || parameters.changedSettings > 0
    const lister = new Lister({
      random,
      histories: this.histories,
      nowMs: () => this.#nowMs,
      anyNode: () => this.#anyNode(random),
      answerOf: (node, answer, withinMs) =>
        this.#answerOf(node, undefined, answer, withinMs + lateMsMax),
      places: this.#places,
      layouts,
      copiesLost,
      hasDied,
      hasFallbacks: ({ total }) => cluster.nodes.length > total && mayHint,
      copiesMax: (places) => this.#copiesMax(places),
      watchOthers: (node) =>
        watchUp(
          node,
          cluster.nodes.filter(
            ({ id }) => node.cluster.member(id) !== undefined || !layouts.hasChanged
          )
        ),
      violation
    })
    this.#later(random, listerPauseMs, async () => {
      this.#active++
      await lister.list().finally(() => this.#active--)
    })
  }

  async #operate(): Promise<void> {
    const node = this.#anyNode()
    if (node === null) return
    const history = this.#anyKey()
    this.#active++
    this.report.operations++
    try {
      const dice = this.#random.int(100)
      const { burstProbability, deletes } = this.#options.parameters
      if (this.#random.chance(burstProbability)) await this.#burst(node, history)
      else if (dice < 48) await this.read(node, history)
      else if (dice < 50) await this.#writeWithForeignContext(node, history)
      else if (dice < 60 && deletes) await this.#delete(node, history)
      else await this.#write(node, history)
    } finally {
      this.#active--
    }
  }

  /** Issues several writes in the same millisecond, all through the first node or each through any node. */
  async #burst(first: Node, history: KeyHistory): Promise<void> {
    const isSpread = this.#random.chance(0.5)
    const writes: Promise<void>[] = []
    for (let left = 2 + this.#random.int(burstMax - 1); left > 0; left--) {
      const node = isSpread ? this.#anyNode() : first
      if (node !== null) writes.push(this.#write(node, history))
    }
    this.report.operations += writes.length - 1
    await Promise.all(writes)
  }

  /** Performs and checks one read. Returns null if it failed. */
  async read(
    node: Node,
    history: KeyHistory,
    r = this.#quorum(),
    contextProbability = 0.2
  ): Promise<Shown | null> {
    const asked = this.#ask(node, history, r)
    const before = this.#pick(history, contextProbability)
    const timeoutMs = this.#timeoutMs()
    const request = { r, context: before?.token, sloppy: this.#sloppy(), timeoutMs }
    try {
      const answer = node.data.get(bucket, history.name, request)
      const withinMs = timeoutMs === undefined ? waitLimitMs : timeoutMs + lateMsMax
      const view = await this.#answerOf(node, history, answer, withinMs)
      this.#checkQuorum(node, history, `a read with r=${r}`, r, view.answered, asked.layouts())
      const shown = this.#judge(node, history, view, asked, `read r=${r}`, before?.seen)
      this.#remember(history, view.context, this.#coveredBy(node.id, history, shown))
      return { ids: shown, context: view.context ?? undefined }
    } catch (thrown) {
      this.#failed(history, thrown, `${node.id}: read r=${r}`)
      return null
    }
  }

  #timeoutMs(): number | undefined {
    const isShort =
      !this.#stopped &&
      !this.#isFaultless &&
      this.#optionRandom.chance(this.#options.parameters.hasty)
    return isShort ? this.#optionRandom.pick(shortTimeoutsMs) : undefined
  }

  #ask(node: Node, { name }: KeyHistory, r: QuorumSpec): Asked {
    const isAnyAlone = this.#watchAlone(node, name)
    const reachesHints = this.#watchHints(node, name)
    const layouts = this.#options.layouts.watch(node)
    return {
      invokedMs: this.#nowMs,
      clockMs: node.clock.now(),
      r,
      isAnyAlone,
      reachesHints,
      layouts
    }
  }

  #checkQuorum(
    { id }: Pick<Node, 'id'>,
    history: KeyHistory,
    what: string,
    quorum: QuorumSpec,
    answered: number,
    layouts: RequestLayouts
  ): void {
    if (answered < layouts.needed(quorum, this.#regionOf(id)))
      this.#options.violation('quorum', `${what} was answered by ${answered} replicas`, history)
  }

  /** Checks a response against the key's history and returns its writes. */
  #judge(
    node: Node,
    history: KeyHistory,
    view: KeyView,
    asked: Asked,
    what: string,
    seen: Iterable<WriteId> = []
  ): readonly WriteId[] {
    const { violation, copiesLost, hasDied } = this.#options
    const shown = idsOf(view)
    history.note(
      this.#nowMs,
      `${node.id}: ${what} shows ${shown.join(', ') || view.state} (${view.answered} of ${view.asked})`
    )
    const { invokedMs } = asked
    const region = this.#regionOf(node.id)
    const { places, era, isSettled, isMajority } = asked.layouts()
    const heard = places.heard(asked.r, region, view)
    const unheard = places.unheard(heard).map((count) => count + copiesLost())
    const replicas = view.answered - view.hinted
    const copiesMax = asked.reachesHints() ? this.#copiesMax(places) : 0
    const layout = {
      era,
      isSettled,
      regions: places.majorities(heard),
      total: places.total,
      hasDied: hasDied(),
      isMajority: view.asked > 0 && view.hinted === 0 && isMajority(asked.r, region)
    }
    const observed = { node: node.id, invokedMs, shown, replicas, unheard, copiesMax, layout }
    history.repeated.note(view.siblings, false)
    const wrong = [
      ...history.judge(observed, places.total + copiesLost()),
      ...history.judgeNewness(shown, seen, Math.max(copiesLost(), Number(hasDied())))
    ]
    history.repeated.note(view.siblings, true)
    for (const detail of wrong) violation('read', `${node.id}: ${what} ${detail}`, history)
    if (!this.#conditions.note(history, view.etag, shown))
      violation(
        'etag',
        `${node.id}: ${view.etag} earlier identified writes other than ${shown}`,
        history
      )
    this.#checkResurrection(node, history, view, asked)
    this.#checkExpired(node, history, view, asked)
    this.#checkLate(node, history, view)
    return shown
  }

  #checkResurrection(
    node: Node,
    history: KeyHistory,
    view: KeyView,
    { invokedMs, isAnyAlone }: Asked
  ): void {
    const { collected, violation } = this.#options
    // A single replica cannot detect a rolled-back row before the scrub, or an old disk while it is isolated.
    if (view.answered <= 1 && (this.#wasRolledBack(history.name) || isAnyAlone())) return
    for (const { value } of collected.resurrected(history.name, view.siblings, invokedMs)) {
      const id = value === null ? 'a value' : idOf(value)
      violation('resurrection', `${node.id} shows ${id}, whose tombstone was collected`, history)
    }
  }

  /** Checks that a node returns no value expired by its own clock, unless clocks jump. */
  #checkExpired(
    { id }: Node,
    history: KeyHistory,
    { siblings }: KeyView,
    { clockMs }: Asked
  ): void {
    if (this.#options.parameters.faults.clockJump > 0) return
    for (const { expiresAtMs } of siblings) {
      if (expiresAtMs === 0 || expiresAtMs > clockMs) continue
      const detail = `${id} shows a value that expired ${clockMs - expiresAtMs} ms before the request`
      this.#options.violation('expiry', detail, history)
    }
  }

  /** Checks that no abandoned write is applied later, when it could supersede the client's next write. */
  #checkLate({ id: node }: Node, history: KeyHistory, { siblings }: KeyView): void {
    for (const { value, timeMs } of siblings) {
      const id = idOf(value ?? new Uint8Array())
      const givenUpMs = history.givenUpMs(id)
      if (givenUpMs === null) continue
      const lateMs = timeMs - wallClockStartMs - givenUpMs
      if (lateMs <= this.#clocksApartMs + transitMsMax) continue
      const detail = `${node} shows ${id}, which was applied ${lateMs} ms after its client gave up`
      this.#options.violation('late', detail, history)
    }
  }

  #wasRolledBack(name: string): boolean {
    const { row } = keyNamed(name)
    return this.#options.cluster.nodes.some(({ disk }) => disk.wasRolledBack(row))
  }

  /** Returns a probe for whether a replica may have been isolated: it had reached no other replica since its start. */
  #watchAlone({ cluster: { ring } }: Node, name: string): () => boolean {
    const { token } = keyNamed(name)
    const ids = ring.replicas(partitionOf(token, ring.partitions))
    const replicas = this.#options.cluster.nodes.filter(({ id }) => ids.includes(id))
    const isAnyAlone = () => replicas.some(({ node }) => node !== null && isAlone(node, ids))
    const wereDown = replicas.filter(({ node }) => node === null)
    const wasAnyAlone = isAnyAlone()
    return () => wasAnyAlone || isAnyAlone() || wereDown.some(({ node }) => node !== null)
  }

  #watchHints(node: Node, name: string): () => boolean {
    const key = keyNamed(name)
    const { ring } = node.cluster
    const replicas = ring.replicas(partitionOf(key.token, ring.partitions))
    const { nodes } = this.#options.cluster
    return watchUp(
      node,
      nodes.filter(({ disk }) => keepsHintsOf(disk, replicas, key))
    )
  }

  /** Expiring hints count only up to a majority, at which they are deleted. */
  #copiesMax({ total }: ReplicaPlacement): number {
    return hintsExpire(this.#options.parameters) ? majority(total) : total
  }

  async #write(node: Node, history: KeyHistory): Promise<void> {
    if (this.#optionRandom.chance(this.#options.parameters.conditional)) {
      return this.#writeIf(node, history)
    }
    const known = this.#pick(history, 0.7)
    const ttlSeconds = this.#ttlSeconds()
    const record = this.#begin(node, history, 'put', known, false, ttlSeconds)
    await this.put(node, history, record, known?.token, this.#quorum(), ttlSeconds)
  }

  #ttlSeconds(): number | undefined {
    const { expiring, ttlSecondsMax } = this.#options.parameters
    return this.#expiry.chance(expiring) ? 1 + this.#expiry.int(ttlSecondsMax) : undefined
  }

  /** Performs a conditional write and checks its initial read. */
  async #writeIf(node: Node, history: KeyHistory): Promise<void> {
    const { deletes } = this.#options.parameters
    const kind = deletes && this.#optionRandom.chance(0.2) ? 'delete' : 'put'
    const condition = this.#conditions.draw(history)
    const known = this.#pick(history, 0.2)
    const id = ++this.#lastId
    const what = `${kind} ${id} if ${condition.text}`
    const [r, w] = [this.#quorum(), this.#quorum()]
    const asked = this.#ask(node, history, r)
    let record: WriteRecord | undefined
    const precondition = (view: KeyView) => {
      this.#checkQuorum(node, history, `${what} with r=${r}`, r, view.answered, asked.layouts())
      const shown = this.#judge(node, history, view, asked, `${what} looks, r=${r},`)
      if (!condition.holds(view)) throw new AnnealError('precondition_failed', 'as expected')
      const isBlind = kind === 'put' && !condition.replaces
      const replaced = isBlind ? new Set<WriteId>() : this.#coveredBy(node.id, history, shown)
      const seen = known?.seen ?? replaced
      const takesAll = kind === 'delete' && known === null && !condition.replaces
      record = this.beginAfter(node, history, kind, seen, takesAll, undefined, id)
    }
    const request = {
      r,
      w,
      context: known?.token,
      sloppy: this.#sloppy(),
      precondition,
      replacesChecked: condition.replaces
    }
    const started = this.#start(node)
    try {
      const put = { ...request, value: payloadOf(id, false), contentType: 'text/plain', meta: [] }
      const writing =
        kind === 'put'
          ? node.data.put(bucket, history.name, put)
          : node.data.delete(bucket, history.name, request)
      const receipt = await this.#answerOf(node, history, writing)
      if (record !== undefined) this.#acknowledged(history, record, receipt, w, started)
      else
        this.#options.violation(
          'condition',
          `${what} was applied without checking its precondition`,
          history
        )
    } catch (thrown) {
      this.#failed(history, thrown, `${node.id}: ${what}`)
    }
  }

  async put(
    node: Node,
    history: KeyHistory,
    record: WriteRecord,
    context: string | undefined,
    w: QuorumSpec,
    ttlSeconds?: number
  ): Promise<boolean> {
    const value = payloadOf(
      record.id,
      this.#options.parameters.largeValues && this.#random.chance(0.3)
    )
    const started = this.#start(node)
    try {
      const sloppy = this.#sloppy()
      const returnObject =
        !this.#stopped && this.#optionRandom.chance(this.#options.parameters.returning)
      const rest = { contentType: 'text/plain', meta: [], context, w, sloppy, ttlSeconds }
      const put = { ...rest, value, returnObject }
      const asked = this.#ask(node, history, 'one')
      const receipt = await this.#answerOf(node, history, node.data.put(bucket, history.name, put))
      this.#acknowledged(history, record, receipt, w, started)
      if (receipt.view !== null) this.#judgeReturned(node, history, record, receipt.view, asked)
      return true
    } catch (thrown) {
      history.fail(
        record,
        this.#givenUpMs(node, record),
        this.#failed(history, thrown, `${node.id}: put ${record.id}`)
      )
      return false
    }
  }

  /** Checks the object that a write returned. */
  #judgeReturned(
    node: Node,
    history: KeyHistory,
    record: WriteRecord,
    view: KeyView,
    asked: Asked
  ): void {
    const replicas = record.coordinator === null ? 0 : 1
    const own = { ...view, answered: replicas, hinted: 0, asked: 0 }
    // A coordinator answers with its own row.
    const alone = { ...asked, reachesHints: () => false }
    const shown = this.#judge(node, history, own, alone, `put ${record.id}`, [
      ...record.seen,
      record.id
    ])
    this.#remember(history, view.context, this.#coveredBy(node.id, history, shown))
  }

  async #delete(node: Node, history: KeyHistory): Promise<void> {
    const known = this.#pick(history, 0.8)
    const record = this.#begin(node, history, 'delete', known, known === null)
    const w = this.#quorum()
    const started = this.#start(node)
    try {
      const request = { context: known?.token, w, sloppy: this.#sloppy() }
      const receipt = await this.#answerOf(
        node,
        history,
        node.data.delete(bucket, history.name, request)
      )
      this.#acknowledged(history, record, receipt, w, started)
    } catch (thrown) {
      history.fail(
        record,
        this.#givenUpMs(node, record),
        this.#failed(history, thrown, `${node.id}: delete ${record.id}`)
      )
    }
  }

  /** Checks that another key's context is refused. It would supersede unseen versions. */
  async #writeWithForeignContext(node: Node, history: KeyHistory): Promise<void> {
    const foreign = this.#knowledge.get(this.#random.pick(this.#keys).name)?.at(-1)
    if (foreign === undefined || foreign.key === history.name) return this.#write(node, history)
    const record = this.#begin(node, history, 'put', null, false)
    try {
      const value = payloadOf(record.id, false)
      const put = { value, contentType: 'text/plain', meta: [], context: foreign.token }
      const receipt = await this.#answerOf(node, history, node.data.put(bucket, history.name, put))
      this.#acknowledged(history, record, receipt, 'quorum', this.#start(node))
      this.#options.violation(
        'context',
        `${node.id} accepted a context of ${foreign.key} for ${history.name}`,
        history
      )
    } catch (thrown) {
      history.fail(record, this.#nowMs, AnnealError.from(thrown).code)
    }
  }

  /** Records a new write and the writes that its client has seen. */
  #begin(
    node: Node,
    history: KeyHistory,
    kind: 'put' | 'delete',
    known: Knowledge | null,
    takesAll: boolean,
    ttlSeconds?: number
  ): WriteRecord {
    return this.beginAfter(node, history, kind, known?.seen ?? new Set(), takesAll, ttlSeconds)
  }

  beginAfter(
    node: Node,
    history: KeyHistory,
    kind: 'put' | 'delete',
    seen: ReadonlySet<WriteId>,
    takesAll: boolean,
    ttlSeconds?: number,
    id = ++this.#lastId
  ): WriteRecord {
    // The clocks of nodes count whole milliseconds.
    const expiresFromMs =
      ttlSeconds === undefined
        ? {}
        : { expiresFromMs: this.#nowMs - 1 + ttlSeconds * 1000 - this.#clocksApartMs }
    const record: WriteRecord = {
      ...expiresFromMs,
      id,
      kind,
      seen,
      takesAll,
      invokedMs: this.#nowMs,
      node: node.id,
      confirmations: [],
      coordinator: null,
      givenUpMs: null
    }
    history.begin(record)
    return record
  }

  #acknowledged(
    history: KeyHistory,
    record: WriteRecord,
    { context, answered, hinted, coordinator }: WriteReceipt,
    w: QuorumSpec,
    started: Started
  ): void {
    this.report.acknowledged++
    const layouts = started.layouts()
    this.#checkQuorum(
      { id: record.node },
      history,
      `write ${record.id} with w=${w}`,
      w,
      answered,
      layouts
    )
    // Fallbacks deliver their hints later, to replicas that are unknown here.
    const confirmation = this.#confirmation(
      w,
      this.#regionOf(record.node),
      { answered, hinted },
      layouts
    )
    history.acknowledge(record, confirmation)
    const life = started.lives.get(coordinator)
    const isReplica =
      layouts.isSettled && this.#replicasOf(record.node, history).includes(coordinator)
    if (isReplica && life !== undefined && life === this.#lives().get(coordinator)) {
      record.coordinator = `${coordinator}/${life}/${layouts.era}`
      if (this.#options.copiesLost() === 0) history.confirmEarlierWrites(record, confirmation)
    }
    this.#options.onAcknowledged(history)
    this.#remember(history, context, this.#coveredBy(record.node, history, [record.id]))
  }

  #confirmation(
    w: QuorumSpec,
    region: string | null,
    { answered, hinted }: Pick<WriteReceipt, 'answered' | 'hinted'>,
    { places, era, isSettled, copiesKept, ...layouts }: RequestLayouts
  ): Confirmation {
    const replicas = answered - hinted
    const inRegions = places.heard(w, region, { answered, hinted })
    const isMajority = isSettled
      ? replicas >= majority(places.total)
      : hinted === 0 && layouts.isMajority(w, region)
    const layout = {
      era,
      isSettled,
      copiesKept,
      isMajority,
      regions: isSettled ? places.majorities(inRegions) : [],
      isAll: replicas >= places.total
    }
    return { atMs: this.#nowMs, replicas, copies: answered, inRegions, layout }
  }

  /** Records that an operator restored a quarantined write with a quorum. */
  restore(node: Node, name: string, id: WriteId): void {
    const layouts = this.#options.layouts.watch(node)()
    const answered = layouts.needed('quorum', null)
    const confirmation = this.#confirmation('quorum', null, { answered, hinted: 0 }, layouts)
    this.histories.get(name)?.restore(id, confirmation)
  }

  #regionOf(id: string): string | null {
    return this.#options.cluster.nodes.find((node) => node.id === id)?.region ?? null
  }

  /** Only replicas keep the writes they coordinate. A fallback deletes them after handoff. */
  #replicasOf(asked: string, history: KeyHistory): readonly string[] {
    const up = this.#options.cluster.nodes.find(({ id }) => id === asked)?.node
    if (up === undefined || up === null) return []
    const { ring } = up.cluster
    const key = keyNamed(history.name)
    return ring.replicas(partitionOf(key.token, ring.partitions))
  }

  #start(node: Node): Started {
    return { lives: this.#lives(), layouts: this.#options.layouts.watch(node) }
  }

  #lives(): Map<string, number> {
    return new Map(this.#options.cluster.nodes.map(({ id, lives }) => [id, lives]))
  }

  #answerOf<T>(
    node: Node,
    history: KeyHistory | undefined,
    answer: Promise<T>,
    withinMs = waitLimitMs
  ): Promise<T> {
    const onLate = () => {
      const detail = `${node.id} has not answered within ${withinMs} ms`
      this.#options.violation('deadline', detail, history)
    }
    return answerInTime(this.#options.cluster, node, answer, { withinMs, onLate })
  }

  /** A simulated node stops without draining its clients, so a write that it has forwarded runs until its timeout. */
  #givenUpMs({ isStopping, config }: Node, { invokedMs }: WriteRecord): number {
    return Math.max(this.#nowMs, isStopping ? invokedMs + config.http.defaultTimeoutMs : 0)
  }

  #failed(history: KeyHistory, thrown: unknown, what: string): string {
    const error = AnnealError.from(thrown)
    // A condition that does not hold is a correct answer. Bursts may reach the limit on siblings without a fault.
    const isAnswer = error.code === 'precondition_failed'
    if (!isAnswer) this.report.failed++
    if (this.#isFaultless && !isAnswer && error.code !== 'too_many_siblings') {
      this.#options.violation(
        'progress',
        `${what} failed without a fault: ${error.message}`,
        history
      )
    }
    history.note(this.#nowMs, `${what} failed: ${error.code}`)
    if (error.code === 'internal' && !/database|storage|write/.test(error.message)) {
      this.#options.violation('error', `${what}: ${error.message}`, history)
    }
    return error.code
  }

  /**
   * Returns the writes that a context for these writes is sure to cover. A node that takes the bucket for `lww` may
   * shorten a context to these writes alone, which shows only if the bucket keeps siblings later.
   */
  #coveredBy(issuer: string, history: KeyHistory, shown: readonly WriteId[]): Set<WriteId> {
    const { cluster, parameters } = this.#options
    if (parameters.modeChangesPerMinute === 0) return history.closure(shown)
    const node = cluster.nodes.find(({ id }) => id === issuer)?.node
    const keepsSiblings = node?.cluster.propertiesOf(bucket).conflict === 'siblings'
    return keepsSiblings ? history.closure(shown) : new Set(shown)
  }

  #remember(history: KeyHistory, token: string | null, seen: ReadonlySet<WriteId>): void {
    if (token === null) return
    const known = this.#knowledge.get(history.name) ?? []
    this.#knowledge.set(history.name, known)
    known.push({ key: history.name, token, seen })
    // The oldest contexts stay, so that some writes are very stale.
    if (known.length > rememberedMax) known.splice(rememberedMax / 4, 1)
  }

  /** Picks a remembered context of the key, usually the latest. Returns null for a blind write. */
  #pick(history: KeyHistory, probability: number): Knowledge | null {
    if (!this.#random.chance(probability)) return null
    const known = this.#knowledge.get(history.name) ?? []
    if (known.length === 0) return null
    return this.#random.chance(0.7) ? (known.at(-1) ?? null) : this.#random.pick(known)
  }

  #anyNode(random = this.#random): Node | null {
    const up = this.#options.cluster.nodes.flatMap(({ node, isPaused }) =>
      node?.isReady && !isPaused ? [node] : []
    )
    return up.length === 0 ? null : random.pick(up)
  }

  #anyKey(): KeyHistory {
    const { hotKeys } = this.#options.parameters
    const firstHot = Math.floor(this.report.operations / hotOperations)
    const among = this.#random.chance(hotShare) ? hotKeys : this.#keys.length
    const history = this.#keys[(firstHot + this.#random.int(among)) % this.#keys.length]
    if (history === undefined) throw new Error('there is a key for each number')
    return history
  }

  /** The final checks, after the clients have stopped, use strict quorums. */
  #sloppy(): boolean {
    return (
      !this.#stopped && !this.#random.chance(this.#options.parameters.healing.strictProbability)
    )
  }

  #quorum(): QuorumSpec {
    return this.#random.pick(this.#places.quorums)
  }

  get #nowMs(): number {
    return this.#options.cluster.time.nowMs
  }
}

/** Returns a probe for whether these peers have stayed reachable since this call. */
function watchUp({ id: own, peers, clock }: Node, nodes: readonly SimNode[]): () => boolean {
  const others = nodes.filter(({ id }) => id !== own)
  const startedMs = clock.monotonic()
  const wereUp = others.every(({ id }) => peers.isUp(id))
  return () => {
    const elapsedMs = clock.monotonic() - startedMs
    return wereUp && others.every(({ id }) => peers.upForMs(id) >= elapsedMs)
  }
}

function isAlone({ id, replica, peers }: Node, replicas: readonly string[]): boolean {
  const isMet = (other: string) =>
    replica.startupGate.hasHeard(other) || peers.isUp(other) || peers.awaited.includes(other)
  return !replicas.some((other) => other !== id && isMet(other))
}
