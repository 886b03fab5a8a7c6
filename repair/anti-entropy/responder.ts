import { equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { sum, sumOf } from '../../core/lists.ts'
import {
  type FillRequest,
  type InitiatorMessage,
  type ProofRequest,
  RootStatus,
  type RootsRequest,
  type RowsRequest,
  type Start,
  type TreeNodes
} from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import { allows } from '../standings.ts'
import type { SessionReplica } from './anti-entropy-replica.ts'
import {
  checkMessage,
  decodeDeltas,
  decodeDotLists,
  decodeRanges,
  digestLengths,
  encodeDeltas,
  encodeDotLists,
  encodePage,
  encodeRanges,
  receivePage,
  rowBytes
} from './column-codec.ts'
import { childDigests, differingChildren } from './descent.ts'
import { decodeFetches, LeafDescriptions } from './leaf-descriptions.ts'
import type { Claim, PartitionLocks } from './partition-locks.ts'
import { encodeOffers, filterOffers, PeerFacts } from './peer-facts.ts'
import {
  endWhenStill,
  gaveWay,
  mustGiveWay,
  type RepairHealth,
  recomputeMsMax
} from './session-limits.ts'
import { noCounters } from './session-outcome.ts'
import {
  exceptUnsettled,
  type PartitionSnapshot,
  type ResponderStream,
  type ResponseFields,
  type SessionScope,
  type ShippedRow
} from './session-ports.ts'
import { rowsBytesMax, type SessionPorts, SessionWorker } from './session-worker.ts'

export interface ResponderOptions extends SessionPorts {
  readonly selfId: string
  /** The most peers that may have a session of one scope with this node at once. */
  readonly concurrency: number
  readonly health: RepairHealth
  /** Called when a session opens. The function that it returns is called once, when the session ends. */
  readonly onOpen: () => (report: ResponderReport) => void
}

export type ResponderReport = Readonly<ResponderSession['report']>

export type IncomingSessions = Pick<Responder, 'serve' | 'close' | 'inProgress'>

/** The response to one request, and its last page of rows. */
interface Answer {
  readonly step: NonNullable<ResponseFields['step']>
  readonly rows?: readonly ShippedRow[]
}

/** A session ends if its repair budget grants nothing for this long, which frees the partitions for other peers. */
const pausedMsMax = 25_000
/** A session ends if nothing moves for this long. The limit is long, because the initiator may be waiting for its budget. */
const stillMsMax = 600_000
const fetchesPerRead = 64
/** The most tree nodes in one request. An initiator sends far fewer. */
const nodesMax = 4096

/** The responder's side of a session of anti-entropy. `#answer` has the steps, and the methods below it follow in their order. */
class ResponderSession {
  /** A responder counts only the rows that it reads, sends and receives. */
  readonly report
  readonly worker: SessionWorker
  readonly claim: Claim
  /** Rejects when the session is aborted. */
  readonly aborted = Promise.withResolvers<never>()
  readonly #options: ResponderOptions
  readonly #stream: ResponderStream
  readonly #replica: SessionReplica
  readonly #locks: PartitionLocks
  readonly #facts: PeerFacts
  readonly #descriptions: LeafDescriptions
  /** The snapshots of the open partitions. This session holds their locks. */
  readonly #trees = new Map<number, PartitionSnapshot>()
  readonly #onEnd: ReturnType<ResponderOptions['onOpen']>
  #stillMsMax = stillMsMax

  constructor(options: ResponderOptions, stream: ResponderStream, peer: string, start: Start) {
    const proven: number[] = []
    const scope = scopeOf(start)
    this.report = { peer, scope, proven, ...noCounters }
    this.worker = new SessionWorker(options, peer, scope, start.catchesUp)
    this.#options = options
    this.#stream = stream
    this.#replica = options.scopes[scope].replica
    this.#locks = options.scopes[scope].locks
    const { selfId, health, clock } = options
    const { catchesUp } = start
    const holder = { peer, startedMs: this.#locks.joinTurn({ peer, catchesUp }, clock.monotonic()) }
    const giveWayTo = (other: string) => {
      if (mustGiveWay(health, holder, other, clock.monotonic())) this.abort(gaveWay(peer))
    }
    this.claim = { peer, catchesUp, isTentative: false, giveWayTo }
    this.#facts = new PeerFacts(this.#replica)
    this.#descriptions = new LeafDescriptions({
      salt: Buffer.from(start.salt),
      clock,
      worker: this.worker,
      facts: this.#facts
    })
    this.#onEnd = options.onOpen()
    endWhenStill({
      health,
      selfId,
      peer,
      worker: this.worker,
      movedBytes: () => sum(Object.values(stream.bytes)),
      stillMsMax: () => this.#stillMsMax,
      end: (reason) => this.abort(reason)
    })
  }

  /** Answers the requests in their order, until the initiator has no more. Errors: CallError, DecodeError, and those of the replica. */
  async run(): Promise<void> {
    const stream = this.#stream
    const facts = this.#facts
    for (let request = await stream.receive(); request !== null; request = await stream.receive()) {
      this.#stillMsMax = request.step.case === 'recompute' ? recomputeMsMax : stillMsMax
      const shipped = await receivePage(stream, request.page)
      await this.worker.resume()
      if (request.step.case === 'roots') facts.opened(request.step.value, this.#options.clock.now())
      facts.learn(request.facts)
      const { step, rows = [] } = await this.#answer(request.step, shipped)
      facts.requested(request.wantedFacts)
      const { page, data } = encodePage(rows, 'repair')
      const wantedFacts = step.case === 'roots' ? facts.wanted() : []
      this.worker.suspend()
      // The initiator may report the end of the repair before this node has seen the end of the call.
      if (request.step.case === 'proof' && request.step.value.isLast) this.end()
      await stream.send({ step, page, facts: facts.takeRequested(), wantedFacts }, data)
    }
  }

  async #answer(step: InitiatorMessage['step'], shipped: readonly ShippedRow[]): Promise<Answer> {
    switch (step.case) {
      case 'recompute':
        return this.#recompute(step.value)
      case 'roots':
        return this.#compareRoots(step.value)
      case 'descent':
        return this.#descend(step.value)
      case 'candidates': {
        const value = await this.#descriptions.candidates(step.value, this.#trees)
        return { step: { case: 'candidates', value } }
      }
      case 'leaves': {
        const value = await this.#descriptions.compare(step.value, this.#trees)
        this.report.rowsRead += value.rowsRead
        return { step: { case: 'leaves', value } }
      }
      case 'rows':
        return this.#transferRows(step.value, shipped)
      case 'fill':
        return this.#fill(step.value)
      default:
        checkMessage(step.case === 'proof', 'the step is unknown or out of order')
        return this.#prove(step.value, shipped)
    }
  }

  async #recompute(partition: number): Promise<Answer> {
    checkMessage(partition < this.#replica.partitionCount, 'a partition is out of range')
    const rows = await this.worker.verify(partition)
    this.report.rowsRead += rows
    return { step: { case: 'recompute', value: rows } }
  }

  /** Locks the partitions, takes snapshots of their trees, and returns the level below each root that differs. */
  async #compareRoots({ partitionRanges, rootDigests }: RootsRequest): Promise<Answer> {
    const replica = this.#replica
    const { clock, selfId } = this.#options
    const { peer } = this.report
    const partitions = decodeRanges(partitionRanges)
    const width = digestLengths.root
    checkMessage((partitions.at(-1) ?? 0) < replica.partitionCount, 'a partition is out of range')
    checkMessage(rootDigests.length === partitions.length * width, 'the number of roots is wrong')
    // A session that has ended would never release its locks.
    this.worker.checkRunning()
    const abstentions = new Map(partitions.map((one) => [one, this.#abstentionIn(one)]))
    const wanted = partitions.filter((partition) => abstentions.get(partition) === null)
    const order = { nowMs: clock.monotonic(), goesFirst: peer < selfId }
    const locked = new Set(this.#locks.take(wanted, this.claim, order))
    for (const partition of partitions) this.#trees.delete(partition)
    const offers = replica.offers([...locked], peer)
    const trees = await this.worker.snapshots([...locked])
    for (const [partition, tree] of trees) this.#trees.set(partition, tree)
    this.#release([...locked.difference(trees)])

    const statuses = partitions.map((partition, i) => {
      const tree = trees.get(partition)
      const unopened = locked.has(partition) ? RootStatus.NOT_LOADED : RootStatus.BUSY
      if (tree === undefined) return abstentions.get(partition) ?? unopened
      const theirs = rootDigests.subarray(i * width, (i + 1) * width)
      return equalBytes(tree.root.subarray(0, width), theirs)
        ? RootStatus.EQUAL
        : RootStatus.DIFFERENT
    })
    const nodes = partitions.filter((_, i) => statuses[i] === RootStatus.DIFFERENT)
    if (nodes.length > 0) this.worker.noteDifferentRoots()
    const value = {
      nowMs: BigInt(Math.floor(clock.now())),
      graceMs: BigInt(replica.graceMs),
      offers: encodeOffers(filterOffers(offers, (partition) => trees.has(partition))),
      statuses,
      hasKeyLog: replica.hasKeyLog,
      isDropping: replica.isDropping,
      childDigests: await childDigests({ trees, level: 0, nodes }, this.worker),
      rowCounts: nodes.flatMap((partition) => trees.get(partition)?.subtreeRows ?? [])
    }
    return { step: { case: 'roots', value } }
  }

  /** Returns the status of a partition whose standing keeps it out of this session, or null if it takes part. */
  #abstentionIn(partition: number): RootStatus | null {
    const standing = this.#replica.standingOf(partition)
    if (allows(standing, this.claim.catchesUp ? 'fill' : 'compare')) return null
    return standing === 'unfilled' ? RootStatus.UNFILLED : RootStatus.BEHIND
  }

  /** Compares level 2, and returns the leaves below the nodes that differ. */
  async #descend({ nodeDeltas, childDigests: theirs }: TreeNodes): Promise<Answer> {
    const trees = this.#trees
    checkMessage(nodeDeltas.length <= nodesMax, 'there are too many tree nodes')
    checkMessage(!nodeDeltas.includes(0, 1), 'a tree node is repeated')
    const parents = { trees, level: 1, nodes: decodeDeltas(nodeDeltas) } as const
    const nodes = await differingChildren(parents, theirs, this.worker)
    const digests = await childDigests({ trees, level: 2, nodes }, this.worker)
    const value = { nodeDeltas: encodeDeltas(nodes), childDigests: digests }
    return { step: { case: 'descent', value } }
  }

  /** Merges the initiator's rows, and sends those that it wants. */
  async #transferRows(request: RowsRequest, shipped: readonly ShippedRow[]): Promise<Answer> {
    const { worker, report } = this
    let fetches = decodeFetches(request, this.#trees)
    const roots = decodeRanges(request.rootRanges)
    for (const partition of [...shipped.map((row) => this.#partitionOf(row)), ...roots]) {
      checkMessage(this.#trees.has(partition), 'a row or a root is in no open partition')
    }
    const outcomes = await worker.ingest(shipped, this.claim.catchesUp)
    report.rowsReceived += shipped.length
    report.dataBytesReceived += sumOf(shipped, rowBytes)

    const taken = shipped.filter((_, i) => outcomes[i]?.kind === 'taken')
    let rows = this.#countSent(await worker.read(this.#descriptions.supersedingRows(taken)))
    if (fetches.length > 0) await this.#awaitBudget()
    while (fetches.length > 0) {
      if (sumOf(rows, rowBytes) >= rowsBytesMax) {
        await this.#sendPage(rows, 'repair')
        await this.#awaitBudget()
        rows = []
      }
      const found = await this.#descriptions.find(fetches.slice(0, fetchesPerRead), rowsBytesMax)
      rows.push(...this.#countSent(await worker.read(found.flat())))
      fetches = fetches.slice(found.length)
    }

    const current = roots.length === 0 ? null : await worker.snapshots(roots)
    const noRoot = Buffer.alloc(digestLengths.wholeRoot)
    const value = {
      quarantined: encodeDotLists(
        outcomes.map((each) => (each.kind === 'quarantined' ? each.dots : []))
      ),
      refused: outcomes.flatMap((outcome, position) =>
        outcome.kind === 'refused' ? { position, reason: outcome.reason } : []
      ),
      rootDigests: Buffer.concat(roots.map((partition) => current?.get(partition)?.root ?? noRoot))
    }
    return { step: { case: 'rows', value }, rows }
  }

  /** Sends all rows of some leaves. It reads the next page while flow control lets the previous ones leave. */
  async #fill({ partition, leafFrom, leafTo }: FillRequest): Promise<Answer> {
    checkMessage(this.#trees.has(partition), 'a fill is in no open partition')
    checkMessage(leafFrom < leafTo && leafTo <= leavesPerPartition, 'a leaf is out of range')
    const absence = this.#facts.absenceIn(partition)
    for await (const rows of this.worker.pages({ partition, leafFrom, leafTo, absence })) {
      this.report.rowsRead += rows.length
      await this.#awaitBudget()
      await this.#sendPage(this.#countSent(rows), 'fill')
    }
    return { step: { case: 'fill', value: true } }
  }

  /** Records the proofs of the equal partitions. See `#prove` of the initiator for the order of syncs and proofs. */
  async #prove(request: ProofRequest, keys: readonly ShippedRow[]): Promise<Answer> {
    const replica = this.#replica
    const { worker, report } = this
    const isOneWay = this.claim.catchesUp
    const finished = decodeRanges(request.finishedRanges)
    const quarantined = decodeDotLists(request.quarantined).map((dots, i) =>
      keys[i] && this.#trees.has(this.#partitionOf(keys[i])) ? dots : []
    )
    await worker.quarantine(keys, quarantined)

    const table = request.table.toHex()
    const isKnown = replica.facts.knows({ kind: 'table', name: table, partitions: [] })
    const equal = decodeRanges(request.equalRanges).filter((one) => isKnown && this.#trees.has(one))
    const proof = { peer: report.peer, partitions: equal, table, isOneWay }
    const unsettledHere = replica.unsettled(equal)
    const unsettled = new Set([...decodeRanges(request.unsettledRanges), ...unsettledHere])
    const prepare = () =>
      exceptUnsettled(proof, unsettled, (one) => replica.facts.prepareProof(one))
    const prepared = equal.length === 0 ? [] : await worker.run(prepare)
    await worker.run(() => replica.sync())

    // In a catch-up, this node has not received the initiator's rows, so it must not adopt its watermarks.
    const watermarks = isOneWay ? [] : this.#facts.watermarks
    const note = { peer: report.peer, partitions: prepared, table, isOneWay, watermarks }
    const record = () => exceptUnsettled(note, unsettled, (one) => replica.facts.noteProof(one))
    const proven = prepared.length === 0 ? [] : await worker.run(record)
    if (!isOneWay) {
      report.proven = report.proven.concat(proven)
      replica.noteEqual(report.peer, proven)
    }
    const logged = decodeRanges(request.loggedRanges).filter((one) => this.#trees.has(one))
    replica.noteEqual(report.peer, logged)
    this.#release([...proven, ...finished])
    const value = {
      provenRanges: encodeRanges(proven),
      unsettledRanges: encodeRanges(unsettledHere)
    }
    return { step: { case: 'proof', value } }
  }

  /** Stops all work, releases the locks, and reports the session. A further request fails. */
  end(): void {
    if (this.worker.isStopped) return
    this.worker.stop()
    this.#locks.releaseAll(this.claim)
    this.#onEnd(this.report)
  }

  /** Ends the session and its call. The initiator takes that for a busy peer, and tries again. */
  abort(reason: string): void {
    this.end()
    this.aborted.reject(new AnnealError('overloaded', reason))
  }

  /** Errors: `overloaded` if repair is paused. */
  async #awaitBudget(): Promise<void> {
    if (await this.worker.reserve(0, pausedMsMax)) return
    throw new AnnealError('overloaded', 'it ships no rows because its repair is paused')
  }

  #sendPage(rows: readonly ShippedRow[], use: 'fill' | 'repair'): Promise<void> {
    const { page, data } = encodePage(rows, use)
    return this.worker.run(() => this.#stream.send({ page }, data))
  }

  /** Counts and returns the rows that could be read. */
  #countSent(read: readonly (ShippedRow | null)[]): ShippedRow[] {
    const rows = read.filter((row) => row !== null)
    const bytes = sumOf(rows, rowBytes)
    this.report.rowsSent += rows.length
    this.report.dataBytesSent += bytes
    if (bytes > 0) this.worker.charge(bytes)
    return rows
  }

  #release(partitions: readonly number[]): void {
    for (const partition of partitions) this.#trees.delete(partition)
    this.#locks.release(partitions, this.claim)
  }

  #partitionOf({ key }: ShippedRow): number {
    return partitionOf(key.ringPosition, this.#replica.partitionCount)
  }
}

function scopeOf({ onlyConsistentKeys }: Start): SessionScope {
  return onlyConsistentKeys ? 'consistentKeys' : 'allKeys'
}

/** Serves the sessions that other nodes initiate, one of each scope for each peer at a time. */
export class Responder {
  readonly #options: ResponderOptions
  readonly #sessions = new Set<ResponderSession>()

  constructor(options: ResponderOptions) {
    this.#options = options
  }

  get inProgress(): readonly ResponderReport[] {
    return this.#open.map(({ report }) => report)
  }

  /** Answers one call until it is over. Errors: `overloaded`, `not_ready`, and those of the session. */
  async serve(stream: ResponderStream, peer: string, start: Start): Promise<void> {
    const { selfId, concurrency } = this.#options
    checkMessage(start.catchesUp || !start.onlyConsistentKeys, 'only a catch-up has a scope')
    const rivals = this.#open.filter(({ report }) => report.scope === scopeOf(start))
    // The peer has given up its previous session, even if that call still looks open here.
    const previous = rivals.find(({ report }) => report.peer === peer)
    previous?.abort('another session has replaced it')
    const isFull = () => rivals.filter(({ worker }) => !worker.isStopped).length >= concurrency
    for (const { claim } of rivals) if (isFull()) claim.giveWayTo(peer)
    if (isFull()) {
      const message = `${selfId} is already in sessions with ${concurrency} other nodes`
      throw new AnnealError('overloaded', message)
    }

    const session = new ResponderSession(this.#options, stream, peer, start)
    this.#sessions.add(session)
    try {
      await Promise.race([session.run(), stream.ended, session.aborted.promise])
    } finally {
      session.end()
      this.#sessions.delete(session)
    }
  }

  /** Ends all sessions, because the node stops or its ring has changed. Peers can still start new ones. */
  close(reason: string): void {
    for (const session of this.#sessions) session.abort(reason)
    for (const { locks } of Object.values(this.#options.scopes)) locks.dropReservations()
  }

  get #open(): ResponderSession[] {
    return [...this.#sessions].filter(({ worker }) => !worker.isStopped)
  }
}

/** Receives the first message of a session. Errors: CallError, DecodeError. */
export async function receiveStart(stream: ResponderStream): Promise<Start> {
  const step = (await stream.receive())?.step
  checkMessage(step?.case === 'start', 'the first message is not a start')
  return step.value
}
