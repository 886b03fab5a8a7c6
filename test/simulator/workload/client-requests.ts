import { AnnealError } from '../../../core/errors.ts'
import { type QuorumSpec, unnamedRegion } from '../../../ring/replication.ts'
import { targetOf } from '../../../ring/ring.ts'
import type { KeyView, WriteReply } from '../../../server/data/data-request.ts'
import type { Node } from '../../../server/node/node.ts'
import { decodeContext } from '../../../server/quorum/signed-context.ts'
import type { KeyHistory, WriteId, WriteRecord } from '../checks/key-history.ts'
import { type Asked, type CheckOptions, ReadCheck } from '../checks/read-check.ts'
import { type Started, WriteCheck } from '../checks/write-check.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import { MinorityMark, perhapsAvailable } from './asked-quorum.ts'
import { Conditions } from './conditions.ts'
import type { Departures, SendWrite } from './departures.ts'
import { KnownContexts } from './known-contexts.ts'
import { ReplicaPlacement } from './replica-placement.ts'
import { answerInTime, waitLimitMs } from './timeouts.ts'
import { bucket, payloadOf } from './written-values.ts'

const shortTimeoutsMs = [5, 50, 300]
/** How far a response may exceed its timeout. */
export const lateMsMax = 100

/** The result of a read. */
export interface Shown {
  readonly ids: readonly WriteId[]
  readonly context: string | undefined
}

export interface WorkloadReport {
  operations: number
  acknowledged: number
  failed: number
}

export interface WorkloadOptions extends CheckOptions {
  readonly departures: Departures
  readonly onAcknowledged: (history: KeyHistory) => void
}

/** Sends the reads, writes and deletes of the simulated clients with random options, and checks their answers. */
export class ClientRequests {
  readonly report: WorkloadReport = { operations: 0, acknowledged: 0, failed: 0 }
  readonly writes: WriteCheck
  /** While it is `faultless`, a node that reports ready must not fail a request. */
  phase: 'faultless' | 'faults' | 'stopped'
  faultsEndMs = Number.POSITIVE_INFINITY
  readonly #options: WorkloadOptions
  readonly #random: SeededRandom
  readonly #expiry: SeededRandom
  readonly #optionRandom: SeededRandom
  readonly #availableRandom: SeededRandom
  readonly #conditions: Conditions
  readonly #contexts: KnownContexts
  readonly #reads: ReadCheck
  readonly #places: ReplicaPlacement

  constructor(options: WorkloadOptions, random: SeededRandom) {
    this.#options = options
    // Meetings with another cluster are faults, and they begin before the clients do.
    this.phase = options.parameters.meetingsPerMinute === 0 ? 'faultless' : 'faults'
    this.#random = random
    this.#expiry = options.cluster.random.fork('expiry')
    this.#optionRandom = options.cluster.random.fork('wishes')
    this.#availableRandom = options.cluster.random.fork('available')
    this.#conditions = new Conditions(this.#optionRandom)
    this.#contexts = new KnownContexts(random)
    this.#reads = new ReadCheck(options, this.#conditions)
    this.writes = new WriteCheck(options, this.#reads)
    const { replicas, changesRegions } = options.parameters
    this.#places = new ReplicaPlacement(changesRegions ? [...replicas, 0] : replicas)
  }

  /** Performs and checks one read. Returns null if it failed. */
  async read(
    node: Node,
    history: KeyHistory,
    r = this.#quorum(node),
    contextProbability = 0.2
  ): Promise<Shown | null> {
    const asked = this.#reads.ask(node, history, r)
    const before = this.#contexts.pick(history, contextProbability)
    const timeoutMs = this.#timeoutMs()
    const mark = new MinorityMark()
    const { onMinority } = mark
    const request = { r, context: before?.token, sloppy: this.#sloppy(), timeoutMs, onMinority }
    try {
      const answer = node.data.get(bucket, history.name, request)
      const withinMs = timeoutMs === undefined ? waitLimitMs : timeoutMs + lateMsMax
      const view = await this.answerOf(node, history, answer, withinMs)
      const promised = { ...asked, r: mark.promised(r) }
      this.#reads.checkQuorum(
        node,
        history,
        `a read with r=${r}`,
        promised.r,
        view.answered,
        asked.layouts()
      )
      const shown = this.#reads.judge(node, history, view, promised, `read r=${r}`, before?.seen)
      this.#contexts.remember(history, view.context, history.closure(shown))
      return { ids: shown, context: view.context ?? undefined }
    } catch (thrown) {
      this.#failed(history, thrown, `${node.id}: read r=${r}`)
      return null
    }
  }

  async write(node: Node, history: KeyHistory): Promise<void> {
    const isConditional = this.#optionRandom.chance(this.#options.parameters.conditional)
    if (isConditional && node.data.typeOf(bucket) !== 'lww') return this.#writeIf(node, history)
    const known = this.#contexts.pick(history, 0.7)
    const ttlSeconds = this.#ttlSeconds()
    const record = this.writes.begin(
      node,
      history,
      'put',
      known?.seen ?? new Set(),
      false,
      ttlSeconds
    )
    await this.put(node, history, record, known?.token, this.#quorum(node), ttlSeconds)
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
    const started = this.writes.start(node)
    try {
      const sloppy = this.#sloppy()
      const returnObject =
        this.phase !== 'stopped' && this.#optionRandom.chance(this.#options.parameters.returning)
      const rest = { contentType: 'text/plain', meta: [], context, w, sloppy, ttlSeconds }
      const onBlindWrite = () => this.#madeBlind(node, history, record, context)
      const mark = new MinorityMark()
      const put = { ...rest, value, returnObject, onBlindWrite, onMinority: mark.onMinority }
      const asked = this.#reads.ask(node, history, 'one')
      const reply = await this.#send(node, history, (hasLeft) =>
        node.data.put(bucket, history.name, { ...put, hasLeft })
      )
      this.#acknowledged(history, record, reply, mark.promised(w), started)
      if (reply.view !== null) this.#judgeReturned(node, history, record, reply.view, asked)
      return true
    } catch (thrown) {
      history.fail(
        record,
        this.#givenUpMs(node, record, thrown),
        this.#failed(history, thrown, `${node.id}: put ${record.id}`)
      )
      return false
    }
  }

  async delete(node: Node, history: KeyHistory): Promise<void> {
    const known = this.#contexts.pick(history, 0.8)
    const record = this.writes.begin(
      node,
      history,
      'delete',
      known?.seen ?? new Set(),
      known === null
    )
    const w = this.#quorum(node)
    const started = this.writes.start(node)
    try {
      const mark = new MinorityMark()
      const { onMinority } = mark
      const request = { context: known?.token, w, sloppy: this.#sloppy(), onMinority }
      const reply = await this.#send(node, history, (hasLeft) =>
        node.data.delete(bucket, history.name, { ...request, hasLeft })
      )
      this.#acknowledged(history, record, reply, mark.promised(w), started)
    } catch (thrown) {
      history.fail(
        record,
        this.#givenUpMs(node, record, thrown),
        this.#failed(history, thrown, `${node.id}: delete ${record.id}`)
      )
    }
  }

  /** Checks that another key's context is refused. It would supersede unseen versions. */
  async writeWithForeignContext(node: Node, history: KeyHistory, other: KeyHistory): Promise<void> {
    const foreign = this.#contexts.latest(other)
    if (foreign === undefined || foreign.key === history.name) return this.write(node, history)
    const record = this.writes.begin(node, history, 'put', new Set(), false)
    try {
      const value = payloadOf(record.id, false)
      const put = { value, contentType: 'text/plain', meta: [], context: foreign.token }
      const reply = await this.answerOf(node, history, node.data.put(bucket, history.name, put))
      this.#acknowledged(history, record, reply, 'quorum', this.writes.start(node))
      this.#options.violation(
        'context',
        `${node.id} accepted a context of ${foreign.key} for ${history.name}`,
        history
      )
    } catch (thrown) {
      history.fail(record, this.#nowMs, AnnealError.from(thrown).code)
    }
  }

  /** Performs a conditional write and checks its initial read. */
  async #writeIf(node: Node, history: KeyHistory): Promise<void> {
    const { deletes } = this.#options.parameters
    const kind = deletes && this.#optionRandom.chance(0.2) ? 'delete' : 'put'
    const condition = this.#conditions.draw(history)
    const known = this.#contexts.pick(history, 0.2)
    const id = this.writes.nextId()
    const what = `${kind} ${id} if ${condition.text}`
    const [r, w] = [this.#quorum(node), this.#quorum(node)]
    const asked = this.#reads.ask(node, history, r)
    let record: WriteRecord | undefined
    const mark = new MinorityMark()
    const onConditionRead = (view: KeyView) => {
      const promised = { ...asked, r: mark.promised(r) }
      this.#reads.checkQuorum(
        node,
        history,
        `${what} with r=${r}`,
        promised.r,
        view.answered,
        asked.layouts()
      )
      const shown = this.#reads.judge(node, history, view, promised, `${what} looks, r=${r},`)
      if (!condition.holds(view)) return
      const seen = known?.seen ?? history.closure(shown)
      record = this.writes.begin(node, history, kind, seen, false, undefined, id)
    }
    const request = {
      r,
      w,
      context: known?.token,
      sloppy: this.#sloppy(),
      onConditionRead,
      onMinority: mark.onMinority,
      conditions: condition.sent
    }
    const started = this.writes.start(node)
    try {
      const put = { ...request, value: payloadOf(id, false), contentType: 'text/plain', meta: [] }
      const writing =
        kind === 'put'
          ? node.data.put(bucket, history.name, put)
          : node.data.delete(bucket, history.name, request)
      const reply = await this.answerOf(node, history, writing)
      if (record !== undefined)
        this.#acknowledged(history, record, reply, mark.promised(w), started)
      else
        this.#options.violation(
          'condition',
          `${what} was applied although its condition was not checked or did not hold`,
          history
        )
    } catch (thrown) {
      this.#failed(history, thrown, `${node.id}: ${what}`)
    }
  }

  /** A put may become a blind write only if its context is shortened, and it began before the faults ended. */
  #madeBlind(node: Node, history: KeyHistory, record: WriteRecord, token?: string): void {
    const key = node.data.checkKey(bucket, history.name)
    const isShortened = token !== undefined && decodeContext(node.keys, key, token).headsOnly
    const hasMetFaults = this.phase !== 'faultless' && record.invokedMs <= this.faultsEndMs
    if (isShortened && hasMetFaults) history.makeBlind(record)
    else this.#options.violation('context', `put ${record.id} lost its context`, history)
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
    const shown = this.#reads.judge(node, history, own, alone, `put ${record.id}`, [
      ...record.seen,
      record.id
    ])
    this.#contexts.remember(history, view.context, history.closure(shown))
  }

  #acknowledged(
    history: KeyHistory,
    record: WriteRecord,
    reply: WriteReply,
    w: QuorumSpec,
    started: Started
  ): void {
    this.report.acknowledged++
    this.writes.acknowledge(history, record, reply, w, started)
    this.#options.onAcknowledged(history)
    this.#contexts.remember(history, reply.context, history.closure([record.id]))
  }

  #failed(history: KeyHistory, thrown: unknown, what: string): string {
    const error = AnnealError.from(thrown)
    // A condition that does not hold is a correct answer. Bursts may reach the limit on siblings without a fault.
    const isAnswer = error.code === 'precondition_failed'
    if (!isAnswer) this.report.failed++
    if (this.phase === 'faultless' && !isAnswer && error.code !== 'too_many_siblings') {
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

  /** Sends a put or a delete, whose client may leave during the faults. */
  #send(node: Node, history: KeyHistory, write: SendWrite<WriteReply>): Promise<WriteReply> {
    const { departures } = this.#options
    const mayLeave = this.phase === 'faults'
    const answer = mayLeave ? departures.send(node, [history.name], write) : write(undefined)
    return this.answerOf(node, history, answer)
  }

  answerOf<T>(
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

  /**
   * A simulated node stops without draining its clients, so a write that it has forwarded runs until its timeout. A write that
   * `Departures` reports as not applied is too late at any time.
   */
  #givenUpMs({ lifecycle, config }: Node, { invokedMs }: WriteRecord, thrown: unknown): number {
    if (AnnealError.from(thrown).details['applied'] === false) return -Infinity
    return Math.max(
      this.#nowMs,
      lifecycle.isStopping ? invokedMs + config.http.defaultTimeoutMs : 0
    )
  }

  #timeoutMs(): number | undefined {
    const isShort =
      this.phase === 'faults' && this.#optionRandom.chance(this.#options.parameters.hasty)
    return isShort ? this.#optionRandom.pick(shortTimeoutsMs) : undefined
  }

  #ttlSeconds(): number | undefined {
    const { expiring, ttlSecondsMax } = this.#options.parameters
    return this.#expiry.chance(expiring) ? 1 + this.#expiry.int(ttlSecondsMax) : undefined
  }

  /** The final checks, after the clients have stopped, use strict quorums. */
  #sloppy(): boolean {
    return (
      this.phase !== 'stopped' &&
      !this.#random.chance(this.#options.parameters.healing.strictProbability)
    )
  }

  /**
   * Draws a quorum. The checks take `all` for the configured number of replicas. Where a forced plan leaves fewer hosts than
   * that, a client asks for all of them by their number, and `too-few-hosts.long.test.ts` covers the name.
   */
  #quorum(node: Node): QuorumSpec {
    const { ring } = node.cluster
    const quorum = this.#random.pick(this.#places.quorums)
    if (quorum !== 'all') return perhapsAvailable(quorum, node, this.#availableRandom)
    const tooFew = [...ring.inForce, targetOf(ring)].flatMap(({ members, replication }) => {
      const hosts = new Set(members.map(({ host }) => host)).size
      return hosts > 0 && hosts < (replication.get(unnamedRegion) ?? 0) ? [hosts] : []
    })
    return tooFew.length === 0 ? quorum : Math.min(...tooFew)
  }

  get #nowMs(): number {
    return this.#options.cluster.time.nowMs
  }
}
