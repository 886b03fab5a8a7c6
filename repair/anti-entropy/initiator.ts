import { assert } from '../../core/assert.ts'
import { equalBytes, noBytes } from '../../core/bytes.ts'
import { mark } from '../../core/coverage-marks.ts'
import { AnnealError, CallError, messageOf } from '../../core/errors.ts'
import { leavesPerNode, treeFanOut } from '../../core/limits.ts'
import { batches, distinct, sum, sumOf } from '../../core/lists.ts'
import { ascending } from '../../core/order.ts'
import type { RandomSource } from '../../core/ports.ts'
import {
  RootStatus,
  type RootsResponse,
  type RowsResponse
} from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import { allows } from '../standings.ts'
import type { SessionReplica } from './anti-entropy-replica.ts'
import {
  checkMessage,
  decodeDeltas,
  decodeDotLists,
  decodeRanges,
  digestLengths,
  encodeDeltas,
  encodeDigests,
  encodeDotLists,
  encodePage,
  encodeRanges,
  rowBytes,
  split
} from './column-codec.ts'
import {
  childDigests,
  differingChildren,
  heldShareMax,
  type MissingRange,
  missingRanges,
  nodesOf,
  parentOf,
  partitionOfLeaf,
  type SnapshotTrees,
  settledLeaves
} from './descent.ts'
import { LeafComparison } from './leaf-comparison.ts'
import { keyDigestOf, prefixOf } from './leaf-content.ts'
import type { Claim, PartitionLocks } from './partition-locks.ts'
import {
  type MutableSessionCounters,
  type PartitionPhase,
  PartitionProgress
} from './partition-progress.ts'
import { encodeOffers, filterOffers, PeerFacts } from './peer-facts.ts'
import {
  endWhenStill,
  gaveWay,
  mustGiveWay,
  passMs,
  perRequest,
  type RepairHealth
} from './session-limits.ts'
import {
  noCounters,
  type PartitionOutcome,
  peerIsBehind,
  peerIsUnfilled,
  type SessionCounters,
  type SessionOutcome,
  type SessionProgress
} from './session-outcome.ts'
import {
  exceptUnsettled,
  type InitiatorStream,
  type PartitionSnapshot,
  type ShippedRow
} from './session-ports.ts'
import { initiatorStillMsMax, inLanes, SessionRequests } from './session-requests.ts'
import type { SessionSpec } from './session-spec.ts'
import { rowsBytesMax, type SessionPorts, SessionWorker } from './session-worker.ts'
import type { RowTransfer } from './transfer-plan.ts'

export interface InitiatorOptions extends SessionPorts {
  readonly selfId: string
  readonly health: RepairHealth
  /** Whether the disk of the node, which may be this one, has room for writes of this kind. */
  readonly hasRoomFor: (id: string, kind: WriteKind) => boolean
  readonly random: RandomSource
  /** Begins the call of a session. Returns null if the peer is down. */
  readonly openStream: (peer: string) => InitiatorStream | null
}

/** What the roots have shown. */
interface RootDifferences {
  /** The snapshots whose roots differ. */
  readonly trees: SnapshotTrees
  /** The differing nodes of level 1, except those that are filled. */
  readonly nodes: readonly number[]
  readonly fills: readonly Fill[]
}

/** Leaves whose rows one side plainly lacks. They are copied without a comparison. */
interface Fill extends MissingRange {
  readonly progress: PartitionProgress
  readonly sender: 'peer' | 'self'
}

/** The most leaves or rows in a short pass. This many take about a second. */
const shortPassMax = 1000
/** A transfer of up to this many rows asks for the new roots, which usually saves the next pass. */
const rowsWithRootsMax = 64
/** In a request for rows, this many dots take as much room as is planned for one row. */
const dotsPerFetchedRow = 32
const saltBytes = 8

const busyHere = 'this node is comparing the partition with another node'
const dropping = 'a dropped bucket is being deleted, so only the recent writes were compared'
const voided = 'a row was found corrupt, or an old version arrived, during the session'

/**
 * The initiator's side of a session of anti-entropy, which starts at once. `#runPasses` has the steps, and the methods below it
 * follow in their order. anti_entropy.proto explains the messages, and test/repair/anti-entropy/testdata shows two sessions.
 */
export class InitiatorSession {
  readonly #outcome = Promise.withResolvers<SessionOutcome>()
  /** Resolves with the outcome of the session. It never rejects. */
  readonly ended = this.#outcome.promise
  readonly #options: InitiatorOptions
  readonly #spec: SessionSpec
  readonly #replica: SessionReplica
  readonly #locks: PartitionLocks
  readonly #claim: Claim
  readonly #worker: SessionWorker
  readonly #facts: PeerFacts
  readonly #salt: Uint8Array
  readonly #counters: MutableSessionCounters = { ...noCounters }
  /** In ascending order. */
  readonly #partitions = new Map<number, PartitionProgress>()
  /** The partitions whose trees both sides have recomputed. */
  readonly #recomputed: number[] = []
  /** The versions that this node has quarantined and not yet reported to the peer. */
  readonly #quarantined: { readonly key: ObjectKey; readonly dots: readonly Dot[] }[] = []
  /** Null until the first request. */
  #call: { readonly stream: InitiatorStream; readonly requests: SessionRequests } | null = null
  /** The monotonic time at which the latest pass began. */
  #passStartedMs = 0
  /** Whether the peer keeps a key log. Without one, all leaves are listed whole. */
  #asksForCandidates = false

  constructor(options: InitiatorOptions, spec: SessionSpec) {
    const { scope = 'allKeys', catchesUp = false } = spec
    assert(scope === 'allKeys' || catchesUp, 'only a catch-up has a narrower scope')
    this.#options = options
    this.#spec = spec
    this.#replica = options.scopes[scope].replica
    this.#locks = options.scopes[scope].locks
    const { selfId, health, clock } = options
    const { peer } = spec
    const holder = { peer, startedMs: this.#locks.joinTurn({ peer, catchesUp }, clock.monotonic()) }
    const giveWayTo = (other: string) => {
      if (mustGiveWay(health, holder, other, clock.monotonic())) this.#end('busy', gaveWay(peer))
    }
    this.#claim = { peer, catchesUp, isTentative: true, giveWayTo }
    this.#worker = new SessionWorker(options, spec.peer, scope, catchesUp)
    this.#facts = new PeerFacts(this.#replica)
    this.#salt = options.random.bytes(saltBytes)
    for (const partition of spec.partitions.toSorted(ascending)) {
      this.#partitions.set(partition, new PartitionProgress(partition, this.#counters))
    }
    this.#locks.take(spec.partitions, this.#claim, { nowMs: options.clock.monotonic() })
    endWhenStill({
      health,
      selfId,
      peer,
      worker: this.#worker,
      movedBytes: () => sum(Object.values(this.#call?.stream.messages.bytes ?? {})),
      stillMsMax: () => this.#call?.requests.stillMsMax ?? initiatorStillMsMax,
      end: (reason) => this.#end('failed', reason)
    })
    this.#runPasses().then(
      () => this.#finish(),
      (thrown: unknown) => this.#fail(thrown)
    )
  }

  /** Each pass goes from the roots to the proof, for up to 4,096 unfinished partitions at once. */
  async #runPasses(): Promise<void> {
    const { dryRun = false } = this.#spec
    await this.#worker.resume()
    await this.#recomputeTrees()
    let deferredLeaves: readonly number[] = []
    for (let due = this.#due(); due.length + deferredLeaves.length > 0; due = this.#due()) {
      const { trees, nodes, fills } = await this.#compareRoots(due)
      const leaves = await this.#descend(trees, nodes)

      // Equal partitions do not wait for a long pass. Other peers may need them, and the stream may break.
      const work = leaves.length + sumOf(fills, ({ rows }) => rows)
      const isResumed = deferredLeaves.length > 0 || due.some(({ deferrals }) => deferrals > 0)
      if (work > shortPassMax || isResumed) await this.#proveEarly()

      // Reopened partitions come first, because they are closest to their proof.
      const deferred = await this.#repairLeaves([...leaves, ...deferredLeaves])
      await this.#fill(fills)
      deferredLeaves = deferred.filter((leaf) => this.#progressOfLeaf(leaf).phase === 'comparing')
      const unfinished = new Set(deferredLeaves.map(partitionOfLeaf))
      for (const progress of this.#inPhase('comparing')) {
        if (!unfinished.has(progress.partition)) progress.endPass(dryRun)
      }
      if (dryRun) for (const progress of this.#inPhase('equal')) progress.end('equal')

      // Proofs can wait for the last pass. Quarantined versions cannot, because the peer would ship them again.
      if (!this.#inPhase('again').some((each) => each.hasAttemptsLeft)) await this.#prove()
      while (this.#quarantined.length > 0) await this.#prove()
    }
  }

  /** Returns the partitions that the next pass opens, and gives up those that have used all their attempts. */
  #due(): PartitionProgress[] {
    for (const progress of this.#inPhase('again')) if (!progress.hasAttemptsLeft) progress.giveUp()
    const isDue = ({ phase }: PartitionProgress) => phase === 'waiting' || phase === 'again'
    const due = this.#spec.partitions.map((partition) => this.#progressOf(partition)).filter(isDue)
    return due.slice(0, perRequest.roots).sort((a, b) => a.partition - b.partition)
  }

  async #recomputeTrees(): Promise<void> {
    // This can take hours, and every background session of a node with a lower id would take tentative locks away.
    this.#claim.isTentative = false
    for (const partition of this.#spec.recompute ?? []) {
      if (!this.#locks.isHeldBy(partition, this.#claim)) continue
      const [theirs] = await Promise.all([
        this.#peer.ask({ case: 'recompute', value: partition }),
        this.#recomputeOwnTree(partition)
      ])
      this.#counters.rowsReadByPeer += theirs
      this.#recomputed.push(partition)
    }
    this.#claim.isTentative = true
  }

  async #recomputeOwnTree(partition: number): Promise<void> {
    const { recomputedHere } = this.#spec
    if (recomputedHere?.has(partition)) return
    const rows = await this.#worker.verify(partition)
    this.#counters.rowsRead += rows
    recomputedHere?.add(partition)
  }

  // Step 1: the roots

  /** Takes snapshots of the trees on both sides, and compares their roots and the level below. */
  async #compareRoots(due: readonly PartitionProgress[]): Promise<RootDifferences> {
    const { clock } = this.#options
    const partitions = this.#stillLocked(due.map(({ partition }) => partition))
    const offers = this.#replica.offers(partitions, this.#spec.peer)
    const nowMs = clock.now()
    this.#passStartedMs = clock.monotonic()
    const opened = await this.#openTrees(partitions)
    if (opened.size === 0) return { trees: opened, nodes: [], fills: [] }

    const table = { kind: 'table', name: this.#spec.table, partitions: [] } as const
    const roots = [...opened.values()].map(({ root }) => root.subarray(0, digestLengths.root))
    const value = {
      nowMs: BigInt(Math.floor(nowMs)),
      graceMs: BigInt(this.#replica.graceMs),
      offers: encodeOffers([table, ...filterOffers(offers, (partition) => opened.has(partition))]),
      partitionRanges: encodeRanges([...opened.keys()]),
      rootDigests: Buffer.concat(roots)
    }
    const response = await this.#peer.ask({ case: 'roots', value })
    this.#facts.opened(response, nowMs)
    this.#asksForCandidates = response.hasKeyLog
    const differing = this.#applyStatuses(opened, response)
    if (differing.size > 0) this.#worker.noteDifferentRoots()
    this.#claim.isTentative = false
    const locked = new Set(this.#stillLocked([...opened.keys()]))

    const parents = { trees: differing, level: 0, nodes: [...differing.keys()] } as const
    const nodes = await differingChildren(parents, response.childDigests, this.#worker)
    const equal = response.statuses.filter((status) => status === RootStatus.EQUAL)
    this.#spec.observer?.compared('roots', equal.length + differing.size, parents.nodes)
    this.#spec.observer?.compared('subtrees', differing.size * treeFanOut, nodes)
    const counts = split(response.rowCounts, Array(differing.size).fill(treeFanOut))
    const theirRows = new Map(parents.nodes.map((partition, i) => [partition, counts[i] ?? []]))
    const trees = new Map(differing.entries().filter(([partition]) => locked.has(partition)))
    const fills = await this.#chooseFills(trees, theirRows)
    const filled = new Set(fills.flatMap((fill) => nodesOf(fill.progress.partition, fill)))
    const isCompared = (node: number) => trees.has(parentOf(node)) && !filled.has(node)
    return { trees, nodes: nodes.filter(isCompared), fills }
  }

  /** Returns the partitions whose locks this session has, and ends the others as busy. */
  #stillLocked(partitions: readonly number[]): number[] {
    const isLocked = (partition: number) => this.#locks.isHeldBy(partition, this.#claim)
    for (const partition of partitions) {
      if (!isLocked(partition)) this.#progressOf(partition).end('busy', busyHere)
    }
    return partitions.filter(isLocked)
  }

  /** Takes the snapshots of this node, and starts the pass for each partition that has one. */
  async #openTrees(partitions: readonly number[]): Promise<SnapshotTrees> {
    const { catchesUp } = this.#claim
    const trees = await this.#worker.snapshots(partitions)
    for (const partition of partitions) {
      const progress = this.#progressOf(partition)
      if (!trees.has(partition)) progress.end('later', 'the tree of this node is not loaded yet')
      else if (!allows(this.#replica.standingOf(partition), 'compare') && !catchesUp) {
        trees.delete(partition)
        progress.end('later', 'this node is still being filled')
      } else progress.startPass(catchesUp)
    }
    return trees
  }

  /** Returns the trees whose roots differ. */
  #applyStatuses(trees: SnapshotTrees, response: RootsResponse): SnapshotTrees {
    const { statuses } = response
    const hasLogs = this.#replica.hasKeyLog && response.hasKeyLog
    const isDropping = this.#replica.isDropping || response.isDropping
    checkMessage(statuses.length === trees.size, 'the response is about other partitions')
    const differing = new Map<number, PartitionSnapshot>()
    for (const [i, tree] of [...trees.values()].entries()) {
      const progress = this.#progressOf(tree.partition)
      progress.expectRows(0)
      switch (statuses[i]) {
        case RootStatus.EQUAL:
          progress.phase = 'equal'
          break
        case RootStatus.DIFFERENT:
          differing.set(tree.partition, tree)
          if (hasLogs && isDropping)
            progress.followsLogs = this.#spec.mayFollowLogs?.(tree.partition) ?? false
          break
        case RootStatus.BUSY:
          progress.end('busy', 'the peer is comparing the partition with another node')
          break
        case RootStatus.UNFILLED:
          mark('an unfilled replica refuses a session')
          progress.end('later', peerIsUnfilled)
          break
        case RootStatus.BEHIND:
          mark('a replica that is behind refuses a session')
          progress.end('later', peerIsBehind)
          break
        default:
          progress.end('later', 'the tree of the peer is not loaded yet')
      }
      if (progress.passes === 1 && progress.phase !== 'over') progress.noteCompared(tree.keys)
    }
    return differing
  }

  /** Chooses the fills by the row counts of the subtrees. They are in the order of the session's partitions. */
  async #chooseFills(trees: SnapshotTrees, theirRows: ReadonlyMap<number, readonly number[]>) {
    const fillsOf = (tree: PartitionSnapshot | undefined) =>
      tree === undefined ? [] : this.#fillsOf(tree, theirRows.get(tree.partition) ?? [])
    const chosen = this.#spec.partitions.filter((one) => fillsOf(trees.get(one)).length > 0)
    if (chosen.length === 0) return []
    // Clients may have written to both sides since this node took its snapshots.
    const fills = [...(await this.#worker.snapshots(chosen)).values()].flatMap(fillsOf)
    for (const { progress, sender, rows } of fills) {
      const isFirstPush = sender === 'self' && progress.passes === 1
      // A fill that began now would ship the tombstones that the peer has collected.
      if (isFirstPush && this.#facts.awaitsWatermark(progress.partition))
        progress.restart('the watermark of the peer had not arrived')
      else progress.expectRows(progress.rowsToFill + rows)
    }
    return fills
  }

  #fillsOf(tree: PartitionSnapshot, theirs: readonly number[]): Fill[] {
    const progress = this.#progressOf(tree.partition)
    progress.keys = Math.max(tree.keys, sum(theirs))
    if (progress.passes === 1) progress.noteCompared(progress.keys)
    // Consistent keys alone lie in too many short ranges.
    if (this.#spec.dryRun || this.#replica.scope !== 'allKeys' || !progress.mayFill) return []
    // The rows that one side lacks may all be dropped ones.
    if (progress.followsLogs) return []
    const ours = tree.subtreeRows
    const isRefilling = !allows(this.#replica.standingOf(tree.partition), 'serve')
    const lacked = missingRanges(ours, theirs, heldShareMax[isRefilling ? 'refilling' : 'usual'])
    const sender = lacked.length > 0 || this.#claim.catchesUp ? 'peer' : 'self'
    // A comparison finds the deletes among the rows, which a full disk still takes.
    if (!this.#mayShip(sender === 'peer' ? this.#options.selfId : this.#spec.peer, 'value'))
      return []
    const ranges = sender === 'peer' ? lacked : missingRanges(theirs, ours, heldShareMax.usual)
    return ranges.map(({ leafFrom, leafTo, rows }) => ({
      leafFrom,
      leafTo,
      rows,
      progress,
      sender
    }))
  }

  // Step 2: the descent

  /**
   * Returns the differing leaves below differing nodes of level 1. Each request carries level 2 and its response carries
   * the leaves, so one round trip descends two levels.
   */
  async #descend(trees: SnapshotTrees, upper: readonly number[]): Promise<number[]> {
    const worker = this.#worker
    const leaves: number[][] = []
    await inLanes(batches(upper, perRequest.nodes), async (nodes) => {
      const ours = await childDigests({ trees, level: 1, nodes }, worker)
      const value = { nodeDeltas: encodeDeltas(nodes), childDigests: ours }
      const response = await this.#peer.ask({ case: 'descent', value })
      const below = { trees, level: 2, nodes: decodeDeltas(response.nodeDeltas) } as const
      const parents = new Set(below.nodes.map(parentOf))
      checkMessage(!response.nodeDeltas.includes(0, 1), 'a tree node is repeated')
      checkMessage([...parents].join() === nodes.join(), 'the response is about other tree nodes')
      const differing = await differingChildren(below, response.childDigests, worker)
      this.#spec.observer?.compared('branches', nodes.length * treeFanOut, below.nodes)
      this.#spec.observer?.compared('leaves', below.nodes.length * leavesPerNode, differing)
      const current = await worker.snapshots(distinct(differing.map(partitionOfLeaf)))
      const settled = settledLeaves(below, response.childDigests, current)
      leaves.push(differing.filter((leaf) => !settled.has(leaf)))
    })
    return leaves.flat().sort(ascending)
  }

  // Step 3: the leaves

  /** Compares and repairs the leaves. Resolves with those of the partitions that it did not start in time. */
  #repairLeaves(leaves: readonly number[]): Promise<number[]> {
    const comparison = new LeafComparison({
      spec: this.#spec,
      clock: this.#options.clock,
      replica: this.#replica,
      worker: this.#worker,
      facts: this.#facts,
      salt: this.#salt,
      counters: this.#counters,
      passStartedMs: this.#passStartedMs,
      asksForCandidates: this.#asksForCandidates,
      peer: () => this.#peer,
      progressOf: (partition) => this.#progressOf(partition),
      transfer: (transfers) => this.#transferRows(transfers.map((each) => this.#withinRoom(each)))
    })
    return comparison.run(leaves)
  }

  // Step 4: the rows

  /**
   * Leaves out what a full disk would refuse, and counts it as refused. Shipping it would fail the session, and with it the
   * deletes and the proofs that give the disk room. The peer's description of a version does not say whether it is a delete,
   * so a node with a full disk fetches nothing. It gets its deletes in the sessions that its peers initiate.
   */
  #withinRoom(transfer: RowTransfer): RowTransfer {
    const keepsBack = (receiver: string, kind: WriteKind) => {
      if (this.#mayShip(receiver, kind)) return false
      this.#progressOfLeaf(transfer.leaf).countRefused(`the disk of ${receiver} has no room for it`)
      return true
    }
    const { ship, shipKind, fetch } = transfer
    return {
      ...transfer,
      ship: ship !== null && keepsBack(this.#spec.peer, shipKind) ? null : ship,
      fetch: fetch.length > 0 && keepsBack(this.#options.selfId, 'value') ? [] : fetch
    }
  }

  /** A catch-up may use the reserve of a full disk, so its receiver decides. */
  #mayShip(receiver: string, kind: WriteKind): boolean {
    return this.#claim.catchesUp || this.#options.hasRoomFor(receiver, kind)
  }

  /** Ships the versions that the peer lacks and fetches the versions that this node lacks, in the same round trips. */
  async #transferRows(transfers: readonly RowTransfer[]): Promise<void> {
    const ships = transfers.filter(({ ship }) => ship !== null)
    const fetches = transfers.filter(({ fetch }) => fetch.length > 0)
    const shipBatches = [...batches(ships, rowsBytesMax, ({ shipBytes }) => shipBytes)]
    const weightOf = ({ fetch }: RowTransfer) => 1 + Math.floor(fetch.length / dotsPerFetchedRow)
    const fetchBatches = [...batches(fetches, perRequest.rows, weightOf)]
    const requests = Math.max(shipBatches.length, fetchBatches.length)
    const isSmall = ships.length + fetches.length <= rowsWithRootsMax
    const partitions = distinct(transfers.map(({ leaf }) => partitionOfLeaf(leaf)))
    this.#counters.rowsToShip += ships.length + fetches.length
    for (let i = 0; i < requests; i++) {
      const roots = isSmall && i === requests - 1 ? partitions.sort(ascending) : []
      await this.#transferBatch(shipBatches[i] ?? [], fetchBatches[i] ?? [], roots)
    }
  }

  /** Makes one request for rows. Afterwards, those of the partitions `roots` whose roots are equal need no further pass. */
  async #transferBatch(
    ships: readonly RowTransfer[],
    fetches: readonly RowTransfer[],
    roots: readonly number[]
  ): Promise<void> {
    const read = await this.#worker.read(ships.flatMap(({ ship }) => ship ?? []))
    for (const { leaf } of ships.filter((_, i) => read[i] === null)) {
      this.#progressOfLeaf(leaf).miss('rows of this node could not be read')
    }
    const rows = read.filter((row) => row !== null)
    const prefixes = fetches.map(({ keyDigest }) => prefixOf(keyDigest))
    const value = {
      leafDeltas: encodeDeltas(fetches.map(({ leaf }) => leaf)),
      keyDigests: encodeDigests(prefixes, digestLengths.keyPrefix),
      dots: encodeDotLists(fetches.map(({ fetch, fetchesAll }) => (fetchesAll ? [] : fetch))),
      rootRanges: encodeRanges(roots)
    }
    const received = new Set<number>()
    const onPage = (page: readonly ShippedRow[]) => {
      for (const { key } of page) received.add(prefixOf(keyDigestOf(this.#salt, key)))
      return this.#ingest(page)
    }
    const shipped = encodePage(rows, 'repair')
    const response = await this.#peer.ask({ case: 'rows', value }, { shipped, onPage })
    this.#counters.rowsToShip -= ships.length + fetches.length
    await this.#recordShipped(rows, response)
    for (const { leaf, keyDigest } of fetches) {
      const progress = this.#progressOfLeaf(leaf)
      progress.needsRecheck = true
      if (!received.has(prefixOf(keyDigest)))
        progress.miss('the peer did not send rows that it listed')
    }
    if (roots.length === 0) return
    for (const [partition, { root }] of await this.#worker.snapshots(roots)) {
      const start = roots.indexOf(partition) * digestLengths.wholeRoot
      const theirs = response.rootDigests.subarray(start, start + digestLengths.wholeRoot)
      if (equalBytes(root, theirs)) this.#progressOf(partition).needsRecheck = false
    }
  }

  /**
   * Copies rows without comparing them. This is how every join, replacement and wiped disk is filled. The sender reads a page
   * while the previous ones are in transit or being written. The rows arrive in key order, so that LevelDB rewrites them least.
   * The next pass compares the trees, and so verifies the result.
   */
  async #fill(fills: readonly Fill[]): Promise<void> {
    const endMs = this.#options.clock.monotonic() + passMs
    const { peer = [], self = [] } = Object.groupBy(fills, ({ sender }) => sender)
    await inLanes(this.#fillsInTime(peer, endMs), async ({ progress, leafFrom, leafTo }) => {
      const onPage = (rows: readonly ShippedRow[]) => {
        progress.countFilled(rows.length)
        this.#counters.rowsReadByPeer += rows.length
        return this.#ingest(rows)
      }
      const value = { partition: progress.partition, leafFrom, leafTo }
      await this.#peer.ask({ case: 'fill', value }, { onPage })
    })
    await inLanes(this.#pagesOf(this.#fillsInTime(self, endMs)), async (rows) => {
      const shipped = encodePage(rows, 'fill')
      const onPage = (superseding: readonly ShippedRow[]) => this.#ingest(superseding)
      const response = await this.#peer.ask({ case: 'rows', value: {} }, { shipped, onPage })
      await this.#recordShipped(rows, response)
    })
    for (const { progress } of fills) progress.endFill()
  }

  /** Yields the fills, and defers the partitions that have not started by `endMs`. */
  *#fillsInTime(fills: readonly Fill[], endMs: number): Generator<Fill> {
    for (const [progress, ofPartition] of Map.groupBy(fills, (fill) => fill.progress)) {
      if (this.#options.clock.monotonic() >= endMs) progress.defer()
      if (progress.phase === 'comparing') yield* ofPartition
    }
  }

  async *#pagesOf(fills: Iterable<Fill>): AsyncGenerator<readonly ShippedRow[]> {
    for (const { progress, leafFrom, leafTo } of fills) {
      const { partition } = progress
      const absence = this.#facts.absenceIn(partition)
      for await (const rows of this.#worker.pages({ partition, leafFrom, leafTo, absence })) {
        progress.countFilled(rows.length)
        this.#counters.rowsRead += rows.length
        yield rows
      }
    }
  }

  /** Merges rows of the peer into this replica. */
  async #ingest(rows: readonly ShippedRow[]): Promise<void> {
    for (const row of rows) {
      const progress = this.#partitions.get(this.#partitionOf(row))
      checkMessage(progress?.phase === 'comparing', 'a row is in no open partition')
    }
    const outcomes = await this.#worker.ingest(rows, this.#claim.catchesUp)
    for (const [i, row] of rows.entries()) {
      const progress = this.#progressOf(this.#partitionOf(row))
      const outcome = outcomes[i]
      progress.countReceived(rowBytes(row))
      this.#spec.observer?.found(row.key, 'self')
      if (outcome?.kind === 'refused') progress.countRefused(outcome.reason)
      if (outcome?.kind !== 'quarantined') continue
      progress.countQuarantined(outcome.dots.length)
      this.#quarantined.push({ key: row.key, dots: outcome.dots })
    }
  }

  /** Counts shipped rows, and quarantines the versions that the peer has quarantined. */
  async #recordShipped(rows: readonly ShippedRow[], response: RowsResponse): Promise<void> {
    const quarantined = decodeDotLists(response.quarantined)
    const refused = new Map(response.refused.map(({ position, reason }) => [position, reason]))
    for (const [i, row] of rows.entries()) {
      const progress = this.#progressOf(this.#partitionOf(row))
      const reason = refused.get(i)
      const dots = quarantined[i] ?? []
      progress.countSent(rowBytes(row))
      this.#spec.observer?.found(row.key, 'peer')
      if (reason !== undefined) progress.countRefused(reason)
      if (dots.length > 0) progress.countQuarantined(dots.length)
    }
    await this.#worker.quarantine(rows, quarantined)
  }

  // Step 5: the proof

  /** Proves the equal partitions, and frees all finished ones for other sessions, because the rest can take hours. */
  async #proveEarly(): Promise<void> {
    if (!this.#spec.dryRun) await this.#prove()
    const finished = this.#inPhase('over').map(({ partition }) => partition)
    const released = this.#locks.release(finished, this.#claim)
    if (released.length > 0) this.#spec.onReleased?.(this.#outcomesOf(released))
  }

  /**
   * Records the proofs of the equal partitions, and reports quarantined versions to the peer.
   *
   * Each side syncs its rows before it sends its message, and records the proof only when it knows that both have synced.
   * The peer's proof therefore stays true even if its response is lost.
   */
  async #prove(): Promise<void> {
    const replica = this.#replica
    const worker = this.#worker
    const { peer, table, catchesUp: isOneWay = false } = this.#spec
    const logged = this.#inPhase('equal').flatMap((each) =>
      each.followsLogs ? each.partition : []
    )
    for (const partition of logged) this.#progressOf(partition).end('later', dropping)
    const candidates = this.#inPhase('equal').map(({ partition }) => partition)
    if (candidates.length + logged.length + this.#quarantined.length === 0) return
    assert(!this.#spec.dryRun, 'a dry run proves nothing')
    for (const partition of candidates) {
      assert(
        this.#progressOf(partition).obstacle === '',
        'a partition with an obstacle is not proven'
      )
      assert(this.#locks.isHeldBy(partition, this.#claim), 'only a locked partition is proven')
    }
    const unsettled = new Set(replica.unsettled(candidates))
    const proof = { peer, partitions: candidates, table, isOneWay }
    const equal = await worker.run(() =>
      exceptUnsettled(proof, unsettled, (one) => replica.facts.prepareProof(one))
    )
    for (const partition of new Set(candidates).difference(new Set(equal))) {
      this.#progressOf(partition).end('later', voided)
    }
    await worker.run(() => replica.sync())

    const response = await this.#askForProof(equal, unsettled, logged)
    const proven = new Set(decodeRanges(response.provenRanges))
    for (const partition of decodeRanges(response.unsettledRanges)) unsettled.add(partition)
    const partitions = equal.filter((partition) => proven.has(partition))
    const note = { peer, partitions, table, isOneWay, watermarks: this.#facts.watermarks }
    const record = () => exceptUnsettled(note, unsettled, (one) => replica.facts.noteProof(one))
    const recorded = new Set(partitions.length === 0 ? [] : await worker.run(record))
    if (!isOneWay) replica.noteEqual(peer, [...recorded, ...logged])
    for (const partition of equal) {
      const progress = this.#progressOf(partition)
      if (recorded.has(partition)) progress.end(isOneWay ? 'caughtUp' : 'equal')
      else if (proven.has(partition)) progress.end('later', voided)
      else progress.end('later', 'the peer could not record the proof')
    }
  }

  #askForProof(
    equal: readonly number[],
    unsettled: ReadonlySet<number>,
    logged: readonly number[]
  ) {
    const quarantined = this.#quarantined.splice(0, perRequest.quarantined)
    const unfinished = this.#inPhase('waiting', 'comparing', 'again')
    const value = {
      table: Buffer.from(this.#spec.table, 'hex'),
      equalRanges: encodeRanges(equal),
      unsettledRanges: encodeRanges([...unsettled]),
      loggedRanges: encodeRanges(logged),
      finishedRanges: encodeRanges(this.#inPhase('over').map(({ partition }) => partition)),
      quarantined: encodeDotLists(quarantined.map(({ dots }) => dots)),
      isLast: unfinished.length + this.#quarantined.length === 0
    }
    const keys = quarantined.map(({ key }) => ({ key, object: noBytes }))
    return this.#peer.ask({ case: 'proof', value }, { shipped: encodePage(keys, 'repair') })
  }

  // The beginning and the end of the call

  /** The responder. The first use begins the call, so a session that has locked nothing makes none. */
  get #peer(): SessionRequests {
    if (this.#call !== null) return this.#call.requests
    this.#worker.checkRunning()
    const stream = this.#options.openStream(this.#spec.peer)
    if (stream === null) throw new CallError('lost', 'it is unreachable')
    const requests = new SessionRequests({
      stream: stream.messages,
      worker: this.#worker,
      facts: this.#facts,
      counters: this.#counters
    })
    const { catchesUp } = this.#claim
    const onlyConsistentKeys = this.#replica.scope === 'consistentKeys'
    const value = { salt: this.#salt, catchesUp, onlyConsistentKeys }
    void stream.messages.send({ step: { case: 'start', value } })
    this.#call = { stream, requests }
    return requests
  }

  /** Ends the session at once. Rows that it has already transferred stay. */
  cancel(reason: string): void {
    this.#end('cancelled', reason)
  }

  #finish(): void {
    const busy = [...this.#outcomesOf(this.#spec.partitions)].filter(
      ([, { verdict }]) => verdict === 'busy'
    )
    // The busy partitions are reserved on this node too, because the retry needs the locks of both nodes at once.
    if (this.#claim.catchesUp && !this.#worker.isStopped) {
      this.#locks.reserve(
        busy.map(([partition]) => partition),
        this.#options.clock.monotonic()
      )
    }
    const reason = busy.length === this.#partitions.size ? busy[0]?.[1].reason : undefined
    this.#end(reason === undefined ? 'done' : 'busy', reason ?? '')
  }

  #fail(thrown: unknown): void {
    if (this.#worker.isStopped) return
    const code = thrown instanceof CallError || thrown instanceof AnnealError ? thrown.code : ''
    const isPeers = thrown instanceof CallError || code === 'timeout'
    this.#counters.restarts += this.#inPhase('comparing').length
    // Every membership change causes epoch mismatches. The peer then counts as busy, not as failing.
    const end = code === 'overloaded' || code === 'epoch' ? 'busy' : 'failed'
    this.#end(end, isPeers ? `${this.#spec.peer}: ${messageOf(thrown)}` : messageOf(thrown))
  }

  #end(end: SessionOutcome['end'], reason: string): void {
    if (this.#worker.isStopped) return
    this.#worker.stop()
    this.#locks.releaseAll(this.#claim)
    if (this.#inPhase('over').length === this.#partitions.size) this.#call?.stream.finish()
    else this.#call?.stream.cancel()
    const partitions = this.#outcomesOf(this.#spec.partitions)
    const recomputed = [...this.#recomputed]
    this.#outcome.resolve({ end, reason, partitions, recomputed, counters: this.counters })
  }

  get counters(): SessionCounters {
    return { ...this.#counters }
  }

  get progress(): SessionProgress {
    const all = [...this.#partitions.values()]
    return {
      differing: new Set(all.filter((each) => each.hasDiffered).map((each) => each.partition)),
      handled: new Set(all.filter((each) => each.isHandled).map((each) => each.partition)),
      recomputed: new Set(this.#recomputed),
      hasBegunComparing: all.some(({ passes }) => passes > 0)
    }
  }

  #outcomesOf(partitions: readonly number[]): Map<number, PartitionOutcome> {
    return new Map(partitions.map((partition) => [partition, this.#progressOf(partition).outcome]))
  }

  #inPhase(...phases: readonly PartitionPhase[]): PartitionProgress[] {
    return [...this.#partitions.values()].filter(({ phase }) => phases.includes(phase))
  }

  #progressOf(partition: number): PartitionProgress {
    const progress = this.#partitions.get(partition)
    assert(progress !== undefined, 'the partition belongs to the session')
    return progress
  }

  #progressOfLeaf(leaf: number): PartitionProgress {
    return this.#progressOf(partitionOfLeaf(leaf))
  }

  #partitionOf({ key }: ShippedRow): number {
    return partitionOf(key.ringPosition, this.#replica.partitionCount)
  }
}
