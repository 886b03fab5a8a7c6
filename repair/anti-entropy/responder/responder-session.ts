import { asBuffer, equalBytes, noBytes, toHex } from '../../../core/bytes.ts'
import { leavesPerPartition } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import {
  type CloseRequest,
  type OpenRequest,
  type PullRequest,
  RootStatus,
  type Rows,
  type TransferRequest,
  type TreeNodes
} from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { allows } from '../../standings.ts'
import type { SessionReplica } from '../anti-entropy-replica.ts'
import {
  decodeDeltas,
  decodeDotLists,
  decodeRanges,
  decodeRows,
  encodeDeltas,
  encodeDotLists,
  encodeRanges,
  encodeRows,
  rowBytes
} from '../column-codec.ts'
import {
  type AntiEntropyRequest,
  checkMessage,
  encodeResponse,
  type ResponseFields,
  type ResponseFrame,
  rootBytes
} from '../messages.ts'
import { encodeOffers, filterOffers, PeerFacts } from '../peer-facts.ts'
import { noCounters } from '../session-outcome.ts'
import type { PartitionSnapshot, ShippedRow } from '../session-replica.ts'
import { exceptUnsettled } from '../session-replica.ts'
import { type SessionPorts, SessionWorker } from '../session-worker.ts'
import { childDigests, differingChildren, type SnapshotTrees } from '../tree-nodes.ts'
import { decodeFetches, ResponderLeaves, type RowFetch } from './responder-leaves.ts'

/** While repair is paused, a request for rows gets an empty response after this time. */
const budgetTimeoutMs = 4000
const fetchBytesMax = 256 * 1024
const fetchesPerRead = 64

/** Executes the requests of one session. `Responder` handles retries and timeouts. */
export class ResponderSession {
  readonly worker: SessionWorker
  readonly report
  readonly #ports: SessionPorts
  readonly #facts: PeerFacts
  readonly #leaves: ResponderLeaves
  /** The open partitions. This session holds their locks. */
  readonly #partitions = new Map<number, { snapshot: number; tree: PartitionSnapshot }>()
  #isOneWay = false

  constructor(ports: SessionPorts, peer: string, id: Uint8Array) {
    const proven: number[] = []
    // A responder counts only the rows that it sends and receives.
    this.report = { peer, proven, ...noCounters }
    this.worker = new SessionWorker(ports, peer)
    this.#ports = ports
    this.#facts = new PeerFacts(ports.replica)
    const { replica, locks, clock, timers, budget } = ports
    this.#leaves = new ResponderLeaves({
      replica,
      locks,
      clock,
      timers,
      budget,
      id,
      worker: this.worker,
      facts: this.#facts
    })
  }

  get isFinished(): boolean {
    return this.#partitions.size === 0 && this.report.proven.length > 0
  }

  /** Executes one request. Errors: DecodeError, and the errors of the replica. */
  async execute(request: AntiEntropyRequest): Promise<ResponseFrame> {
    await this.worker.resume()
    const { step } = request
    if (step.case === 'open') this.#facts.opened(step.value, this.#ports.clock.now())
    this.#facts.learn(request.facts)
    const response = await this.#dispatch(request)
    this.#facts.requested(request.wantedFacts)
    const frame = encodeResponse({ ...response, facts: this.#facts.takeRequested() })
    this.worker.suspend()
    return frame
  }

  async #dispatch({
    partitions,
    snapshots,
    step,
    rows
  }: AntiEntropyRequest): Promise<ResponseFields> {
    const { replica } = this.#ports
    const trees = new Map<number, PartitionSnapshot>()
    for (const [i, partition] of partitions.entries()) {
      const open = this.#partitions.get(partition)
      if (!open || open.snapshot !== snapshots[i]) return { step: { case: 'stale', value: true } }
      trees.set(partition, open.tree)
    }
    switch (step.case) {
      case 'open':
        return this.#open(step.value)
      case 'descend':
        return this.#descend(step.value, trees)
      case 'compare':
        return { step: { case: 'compare', value: await this.#leaves.compare(step.value, trees) } }
      case 'transfer':
        return this.#transfer(step.value, [...decodeRows(rows)], trees)
      case 'pull':
        return this.#pull(step.value, partitions)
      case 'close':
        return this.#close(step.value, rows)
      default:
        checkMessage(step.case === 'verify', 'the step is unknown')
        checkMessage(step.value < replica.partitionCount, 'a partition is out of range')
        await this.worker.run(() => replica.verify(step.value))
        return { step: { case: 'verify', value: true } }
    }
  }

  async #open(request: OpenRequest): Promise<ResponseFields> {
    const { replica, locks, clock } = this.#ports
    const partitions = decodeRanges(request.partitionRanges)
    checkMessage((partitions.at(-1) ?? 0) < replica.partitionCount, 'a partition is out of range')
    checkMessage(request.roots.length === partitions.length, 'the number of roots is wrong')
    // A session that has ended would never release its locks.
    this.worker.checkRunning()
    this.#isOneWay ||= request.catchesUp
    const abstentions = new Map(
      partitions.map((p) => [p, abstention(replica, p, request.catchesUp)])
    )
    const locked = new Set(
      locks.take(
        partitions.filter((p) => !abstentions.get(p)),
        this,
        { catchesUp: request.catchesUp, nowMs: clock.monotonic() }
      )
    )
    for (const partition of partitions) this.#partitions.delete(partition)
    const offers = replica.offers([...locked], this.report.peer)
    const trees = await this.worker.snapshots([...locked])
    const [first] = trees.values()
    const snapshot = (first?.id ?? 0) % 2 ** 32
    for (const [partition, tree] of trees) this.#partitions.set(partition, { snapshot, tree })
    this.#release([...locked.difference(trees)])

    const statuses = partitions.map((partition, i) => {
      const tree = trees.get(partition)
      const unopened = locked.has(partition) ? RootStatus.NOT_LOADED : RootStatus.BUSY
      if (!tree) return abstentions.get(partition) ?? unopened
      const isEqual = equalBytes(tree.root.subarray(0, rootBytes), request.roots[i] ?? noBytes)
      return isEqual ? RootStatus.EQUAL : RootStatus.DIFFERENT
    })
    const nodes = partitions.filter((_, i) => statuses[i] === RootStatus.DIFFERENT)
    const value = {
      nowMs: BigInt(Math.floor(clock.now())),
      graceMs: BigInt(replica.graceMs),
      offers: encodeOffers(filterOffers(offers, (partition) => trees.has(partition))),
      snapshot,
      statuses,
      childDigests: await childDigests({ trees, level: 0, nodes }, this.worker),
      rowCounts: nodes.flatMap((partition) => trees.get(partition)?.subtreeRows ?? [])
    }
    return { step: { case: 'open', value }, wantedFacts: this.#facts.wanted() }
  }

  async #descend(request: TreeNodes, trees: SnapshotTrees): Promise<ResponseFields> {
    checkMessage(!request.nodeDeltas.includes(0, 1), 'a tree node is repeated')
    const parents = { trees, level: 1, nodes: decodeDeltas(request.nodeDeltas) } as const
    const nodes = await differingChildren(parents, request.childDigests, this.worker)
    const digests = await childDigests({ trees, level: 2, nodes }, this.worker)
    const value = { nodeDeltas: encodeDeltas(nodes), childDigests: digests }
    return { step: { case: 'descend', value } }
  }

  async #transfer(
    request: TransferRequest,
    shipped: readonly ShippedRow[],
    trees: SnapshotTrees
  ): Promise<ResponseFields> {
    const fetches = decodeFetches(request, trees)
    for (const row of shipped)
      checkMessage(trees.has(this.#partitionOf(row)), 'a row is in no open partition')
    const outcomes = shipped.length === 0 ? [] : await this.worker.ingest(shipped, this.#isOneWay)
    this.report.rowsReceived += shipped.length
    this.report.dataBytesReceived += sumOf(shipped, rowBytes)

    const taken = shipped.filter((_, i) => outcomes[i]?.kind === 'taken')
    const superseding = this.#countSent(await this.worker.read(this.#leaves.supersedingRows(taken)))
    const { handled, rows } = await this.#fetch(fetches)
    const partitions = [...trees.keys()]
    const current = request.wantsRoots ? await this.worker.snapshots(partitions) : null
    const value = {
      handled,
      quarantined: encodeDotLists(
        outcomes.map((each) => (each.kind === 'quarantined' ? each.dots : []))
      ),
      refused: outcomes.flatMap((outcome, position) =>
        outcome.kind === 'refused' ? { position, reason: outcome.reason } : []
      ),
      roots: current ? partitions.map((partition) => current.get(partition)?.root ?? noBytes) : []
    }
    return { step: { case: 'transfer', value }, rows: encodeRows([...superseding, ...rows]) }
  }

  /** Reads the wanted rows in order, until the response is full or the budget times out. */
  async #fetch(fetches: readonly RowFetch[]) {
    const rows: ShippedRow[] = []
    let handled = 0
    let room = fetchBytesMax
    while (
      handled < fetches.length &&
      room > 0 &&
      (await this.worker.reserve(0, budgetTimeoutMs))
    ) {
      const found = await this.#leaves.find(fetches.slice(handled, handled + fetchesPerRead), room)
      const read = this.#countSent(await this.worker.read(found.flat()))
      rows.push(...read)
      handled += found.length
      room -= sumOf(read, rowBytes)
    }
    return { handled, rows }
  }

  async #pull(request: PullRequest, [partition]: readonly number[]): Promise<ResponseFields> {
    const { leafFrom, leafTo } = request
    checkMessage(partition !== undefined, 'a pull names no partition')
    checkMessage(leafFrom < leafTo && leafTo <= leavesPerPartition, 'a leaf is out of range')
    if (!(await this.worker.reserve(0, budgetTimeoutMs))) {
      return { step: { case: 'pull', value: { paused: true } } }
    }
    const from = request.from.length === 0 ? null : asBuffer(request.from)
    const absence = this.#facts.absenceIn(partition)
    const slice = { partition, leafFrom, leafTo, from, bytesMax: this.worker.pageBytes, absence }
    const { rows, next } = await this.worker.slice(slice)
    const value = { next: next ?? noBytes }
    return { step: { case: 'pull', value }, rows: encodeRows(this.#countSent(rows), true) }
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

  /** Records the proofs of the closed partitions. See `closePartitions` for the order of syncs and proofs. */
  async #close(request: CloseRequest, rows: Rows | undefined): Promise<ResponseFields> {
    const { replica } = this.#ports
    const { worker, report } = this
    const finished = decodeRanges(request.finishedRanges)
    const keys = [...decodeRows(rows)]
    const quarantined = decodeDotLists(request.quarantined).map((dots, i) =>
      keys[i] && this.#partitions.has(this.#partitionOf(keys[i])) ? dots : []
    )
    await worker.quarantine(keys, quarantined)
    const table = toHex(request.table)
    const isKnown = replica.facts.knows({ kind: 'table', name: table, partitions: [] })
    const equal = decodeRanges(request.equalRanges).filter(
      (p) => isKnown && this.#partitions.has(p)
    )
    const proof = { peer: report.peer, partitions: equal, table, isOneWay: this.#isOneWay }
    const unsettledHere = replica.unsettled(equal)
    const unsettled = new Set([...decodeRanges(request.unsettledRanges), ...unsettledHere])
    const prepare = () =>
      exceptUnsettled(proof, unsettled, (one) => replica.facts.prepareProof(one))
    const prepared = equal.length === 0 ? [] : await worker.run(prepare)
    await worker.run(() => replica.sync())
    // In a catch-up, this node has not received the initiator's rows, so it must not adopt its watermarks.
    const watermarks = this.#isOneWay ? [] : this.#facts.watermarks
    const note = { ...proof, partitions: prepared, watermarks }
    const record = () => exceptUnsettled(note, unsettled, (one) => replica.facts.noteProof(one))
    const proven = prepared.length === 0 ? [] : await worker.run(record)
    if (!this.#isOneWay) report.proven = report.proven.concat(proven)
    this.#release([...proven, ...finished])
    const value = {
      provenRanges: encodeRanges(proven),
      unsettledRanges: encodeRanges(unsettledHere)
    }
    return { step: { case: 'close', value } }
  }

  #release(partitions: readonly number[]): void {
    for (const partition of partitions) this.#partitions.delete(partition)
    this.#ports.locks.release(partitions, this)
  }

  #partitionOf({ key }: ShippedRow): number {
    return partitionOf(key.ringPosition, this.#ports.replica.partitionCount)
  }
}

/** Returns the answer of a replica whose standing keeps it out of this session, or null if it takes part. */
function abstention(replica: SessionReplica, partition: number, catchesUp: boolean) {
  const standing = replica.standingOf(partition)
  if (allows(standing, catchesUp ? 'fill' : 'compare')) return null
  return standing === 'unfilled' ? RootStatus.UNFILLED : RootStatus.BEHIND
}
