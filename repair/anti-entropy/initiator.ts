import { assert } from '../../core/assert.ts'
import { equalBytes, noBytes } from '../../core/bytes.ts'
import { mark } from '../../core/coverage-marks.ts'
import { AnnealError, CallError, messageOf } from '../../core/errors.ts'
import { leavesPerNode, leavesPerPartition, treeFanOut } from '../../core/limits.ts'
import { batches, distinct, sum, sumOf } from '../../core/lists.ts'
import { ascending } from '../../core/order.ts'
import type { RandomSource } from '../../core/ports.ts'
import {
  RootStatus,
  type RootsResponse,
  type RowsResponse
} from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import type { LeafCandidates } from '../../storage/merkle/leaf-listing.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { hasDot } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import { allows } from '../standings.ts'
import type { SessionReplica } from './anti-entropy-replica.ts'
import {
  checkMessage,
  decodeDeltas,
  decodeDotLists,
  decodeHeaders,
  decodeKeys,
  decodeRanges,
  digestLengths,
  encodeDeltas,
  encodeDigests,
  encodeDotLists,
  encodeKeys,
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
import {
  candidateBytesMax,
  candidatesIn,
  inShare,
  keyDigestOf,
  type LeafShare,
  numberOfLeaf,
  prefixOf,
  rowsReadFor
} from './leaf-content.ts'
import type { Claim, PartitionLocks } from './partition-locks.ts'
import {
  type MutableSessionCounters,
  type PartitionPhase,
  PartitionProgress
} from './partition-progress.ts'
import { encodeOffers, filterOffers, PeerFacts } from './peer-facts.ts'
import { endWhenStill, gaveWay, mustGiveWay, type RepairHealth } from './session-limits.ts'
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
  type ComparedLeaf,
  exceptUnsettled,
  type FactName,
  type InitiatorStream,
  type PartitionSnapshot,
  type SessionObserver,
  type SessionScope,
  type ShippedRow
} from './session-ports.ts'
import { initiatorStillMsMax, inLanes, SessionRequests } from './session-requests.ts'
import { rowsBytesMax, type SessionPorts, SessionWorker } from './session-worker.ts'
import { type LeafDifference, planTransfers, type RowTransfer } from './transfer-plan.ts'

export interface InitiatorOptions extends SessionPorts {
  readonly selfId: string
  readonly health: RepairHealth
  /** Whether the disk of the node, which may be this one, has room for writes of this kind. */
  readonly hasRoomFor: (id: string, kind: WriteKind) => boolean
  readonly random: RandomSource
  /** Begins the call of a session. Returns null if the peer is down. */
  readonly openStream: (peer: string) => InitiatorStream | null
}

export interface SessionSpec {
  readonly peer: string
  /** The partitions to compare, the most urgent first. A partition that another session has locked ends as `busy`. */
  readonly partitions: readonly number[]
  /** Default: all keys. Only a catch-up may have a narrower scope. */
  readonly scope?: SessionScope
  /** The report table to prove. It must be older than every snapshot of the session. */
  readonly table: FactName
  /** When the two nodes connected, by the wall clock. An earlier write cannot still be in transit between them. */
  readonly connectedSinceMs: number
  /** Counts differences, but ships and proves nothing. */
  readonly dryRun?: boolean
  /**
   * Makes the session a catch-up, which fills a partition or completes a layout. It fetches every write that the peer
   * had at the start, and requires a peer that is not behind. It does not wait for the two to be equal: clients may
   * keep writing, and the peer's disk may be full. It therefore records no proof of the pair.
   */
  readonly catchesUp?: boolean
  /** By partition, the peer's low bound that a catch-up is to adopt. The peer must judge this node's versions below it. */
  readonly lowBounds?: ReadonlyMap<number, number>
  /**
   * Whether the partition may do without a proof while either side deletes a large dropped bucket. All its leaves differ
   * then, and no log explains them, so the session compares only the keys that the logs name. Default: no partition may.
   */
  readonly mayFollowLogs?: ((partition: number) => boolean) | undefined
  /** Partitions whose trees both sides first recompute from the rows. */
  readonly recompute?: readonly number[]
  /** The partitions whose own trees this node need not recompute again. The sessions of a run share the set, and add to it. */
  readonly recomputedHere?: Set<number>
  readonly observer?: SessionObserver | undefined
  /** Receives the partitions that are finished and unlocked while the session continues. */
  readonly onReleased?: (outcomes: ReadonlyMap<number, PartitionOutcome>) => void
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

/**
 * `first` compares truncated digests. `wide` compares whole digests in leaves that showed no difference. `last` revisits
 * young differences, and leaves them to the next session if they are still young.
 */
type Round = 'first' | 'wide' | 'last'

/** The leaves that a round leaves to the later ones. */
interface Revisits {
  readonly matching: number[]
  /** The leaves whose remainders differ. The same round lists them again. */
  readonly unexplained: number[]
  readonly young: Set<number>
  /** The time after which all young writes should have reached both replicas. */
  youngMs: number
}

/** Leaves that were listed together. `nowMs` is from before the listing, so that a write between the two listings counts as young. */
interface Listing {
  readonly leaves: readonly number[]
  readonly contents: readonly ComparedLeaf[]
  readonly nowMs: number
}

function partOf({ leaves, contents, nowMs }: Listing, start: number, end?: number): Listing {
  return { leaves: leaves.slice(start, end), contents: contents.slice(start, end), nowMs }
}

/** Whether the listing has the rows of candidates. Otherwise all its leaves are whole. */
function hasCandidates({ contents }: Listing): boolean {
  return contents[0]?.candidates !== undefined
}

/** Returns the fields of a LeavesRequest that tell the responder which rows to list. */
function encodeCandidates(listing: Listing) {
  if (!hasCandidates(listing)) return {}
  const { contents } = listing
  const unknown = Buffer.alloc(digestLengths.remainder)
  return {
    candidates: encodeKeys(contents.flatMap(({ candidates = [] }) => candidates)),
    remainders: Buffer.concat(contents.map(({ remainder }) => remainder ?? unknown))
  }
}

/** Returns the bytes that the candidates count as. A request then has about `perRequest.rows` of them at most. */
function weightOfCandidates({ candidates }: LeafCandidates): number {
  const bytes = sumOf(candidates, ({ row }) => row.length)
  return Math.max(bytes, Math.min(1, candidates.length / perRequest.rows) * candidateBytesMax)
}

/**
 * The time after which a pass starts no further partition, so that the finished ones get their proofs. Filling a new
 * disk can take days, and each proven partition already serves reads.
 */
const passMs = 30_000
/** The most leaves or rows in a short pass. This many take about a second. */
const shortPassMax = 1000
/** The most items in one request. The digests of the nodes take less than 64 KiB. */
const perRequest = { roots: 4096, nodes: 682, leaves: 256, rows: 1024, quarantined: 1000 }
const rowsPerLeafMin = perRequest.rows / perRequest.leaves
/** A transfer of up to this many rows asks for the new roots, which usually saves the next pass. */
const rowsWithRootsMax = 64
/** The most rows that a request lists. It has more than `perRequest.rows` only if a leaf is unusually large. */
const listedRowsMax = 16_384
/** In a request for rows, this many dots take as much room as is planned for one row. */
const dotsPerFetchedRow = 32
const wholeLeaf: LeafShare = { share: 0, shareBits: 0 }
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

  /** Compares and repairs the leaves. Resolves with those of the partitions that it did not start within `passMs`. */
  async #repairLeaves(leaves: readonly number[]): Promise<number[]> {
    const revisits: Revisits = { matching: [], unexplained: [], young: new Set(), youngMs: 0 }
    const deferred: number[] = []
    this.#counters.leavesToCompare = 0
    for (const [partition, { length }] of Map.groupBy(leaves, partitionOfLeaf)) {
      this.#progressOf(partition).expectLeaves(length)
    }
    const runRound = async (round: Round, all: readonly number[]) => {
      this.#counters.leavesToCompare += all.length
      for (let left = all; left.length > 0; left = revisits.unexplained.splice(0).sort(ascending)) {
        const chunks = round === 'first' ? this.#chunksInTime(left, deferred) : this.#chunksOf(left)
        await inLanes(this.#listAll(chunks), (listing) => this.#repair(listing, round, revisits))
      }
    }
    await runRound('first', leaves)
    await runRound('wide', revisits.matching.toSorted(ascending))
    if (revisits.young.size > 0) await this.#worker.sleep(revisits.youngMs)
    await runRound('last', [...revisits.young].sort(ascending))
    return deferred
  }

  /** Groups leaves for their requests. A leaf that the key logs may explain counts as small, however many rows it has. */
  #chunksOf(leaves: readonly number[]): Generator<number[]> {
    return batches(leaves, perRequest.rows, (leaf) =>
      this.#mayExplain(leaf) ? rowsPerLeafMin : this.#weightOf(leaf)
    )
  }

  /** Like `#chunksOf`, but after `passMs` it moves the leaves of further partitions to `deferred`. */
  *#chunksInTime(leaves: readonly number[], deferred: number[]): Generator<number[]> {
    const { clock } = this.#options
    const endMs = this.#spec.dryRun ? Infinity : clock.monotonic() + passMs
    const started = new Set<number>()
    const isStarted = (leaf: number) => started.has(partitionOfLeaf(leaf))
    for (const chunk of this.#chunksOf(leaves)) {
      if (clock.monotonic() < endMs) for (const leaf of chunk) started.add(partitionOfLeaf(leaf))
      deferred.push(...chunk.filter((leaf) => !isStarted(leaf)))
      yield chunk.filter(isStarted)
    }
  }

  /** Lists the leaves of one request at a time, so that each listing is fresh when it is compared. */
  async *#listAll(chunks: Iterable<number[]>): AsyncGenerator<Listing> {
    const worker = this.#worker
    const list = async (read: () => Promise<ComparedLeaf[]>): Promise<Listing> => {
      const nowMs = this.#options.clock.now()
      const contents = await read()
      this.#counters.rowsRead += rowsReadFor(contents)
      return { leaves: contents.map(numberOfLeaf), contents, nowMs }
    }
    for (const chunk of chunks) {
      const leaves = chunk.filter((leaf) => this.#progressOfLeaf(leaf).phase === 'comparing')
      const whole = new Set(leaves.sort(ascending))
      for await (const found of this.#candidatesOf(leaves.filter((one) => this.#mayExplain(one)))) {
        const worthwhile = found.filter((each) => this.#isWorthLookups(each))
        for (const each of worthwhile) whole.delete(numberOfLeaf(each))
        const named = worthwhile.filter(({ candidates }) => candidates.length > 0)
        this.#counters.leavesToCompare -= worthwhile.length - named.length
        for (const alike of Map.groupBy(named, (each) => this.#followsLogs(each)).values()) {
          for (const some of batches(alike, candidateBytesMax, weightOfCandidates))
            yield await list(() => worker.lookUp(some))
        }
      }
      for (const some of batches(whole, perRequest.rows, (leaf) => this.#weightOf(leaf)))
        yield await list(() => worker.list(some))
    }
  }

  /** Yields the keys that either side has logged in the ascending leaves since the last proof of the two. */
  async *#candidatesOf(leaves: readonly number[]): AsyncGenerator<LeafCandidates[]> {
    for (let left = leaves; left.length > 0; ) {
      const ours = await this.#worker.loggedKeys(left)
      const value = { leafDeltas: encodeDeltas(left.slice(0, ours.length)) }
      const { leafCount, keys } = await this.#peer.ask({ case: 'candidates', value })
      checkMessage(leafCount > 0 && leafCount <= ours.length, 'the response is about other leaves')
      const all = ours.slice(0, leafCount).flat().concat(decodeKeys(keys))
      const isWanted = (key: ObjectKey) => !this.#replica.isDropped(key)
      yield candidatesIn(left.slice(0, leafCount), all, this.#replica.partitionCount).map((each) =>
        this.#followsLogs(each) ? { ...each, candidates: each.candidates.filter(isWanted) } : each
      )
      left = left.slice(leafCount)
    }
  }

  #followsLogs({ partition }: { readonly partition: number }): boolean {
    return this.#progressOf(partition).followsLogs
  }

  #mayExplain(leaf: number): boolean {
    return this.#asksForCandidates && this.#progressOfLeaf(leaf).unexplained.get(leaf) !== Infinity
  }

  /**
   * Whether the candidates are worth their lookups. A lookup costs as much as scanning two rows, and starting a scan as much
   * as two lookups. A leaf that was not explained is tried again only if a write has added a candidate since.
   */
  #isWorthLookups(found: LeafCandidates): boolean {
    const { keys, unexplained } = this.#progressOf(found.partition)
    const { length } = found.candidates
    if (length === 0) return this.#followsLogs(found)
    const isNew = length > (unexplained.get(numberOfLeaf(found)) ?? 0)
    const isCheaper = length <= keys / leavesPerPartition / 2 + 2
    return isNew && isCheaper && weightOfCandidates(found) <= candidateBytesMax
  }

  /** Returns the rows that a whole leaf counts as in a request. */
  #weightOf(leaf: number): number {
    return Math.max(rowsPerLeafMin, this.#progressOfLeaf(leaf).keys / leavesPerPartition)
  }

  async #repair(listing: Listing, round: Round, revisits: Revisits): Promise<void> {
    const { nowMs } = listing
    const counters = this.#counters
    const differences = await this.#compareLeaves(listing, round)
    const leaves = differences.filter(({ isExplained }) => isExplained).map(({ leaf }) => leaf)
    counters.leavesCompared += leaves.length
    if (hasCandidates(listing)) counters.leavesExplained += leaves.length
    counters.leavesToCompare = Math.max(0, counters.leavesToCompare - leaves.length)
    const transfers: RowTransfer[][] = []
    for (const [i, difference] of differences.entries()) {
      const { leaf, ours, theirs, isExplained } = difference
      const progress = this.#progressOfLeaf(leaf)
      if (!isExplained) {
        const tried = listing.contents[i]?.candidates?.length ?? Infinity
        progress.unexplained.set(leaf, progress.unexplained.has(leaf) ? Infinity : tried)
        revisits.unexplained.push(leaf)
      } else if (ours.length + theirs.length > 0) {
        const due = this.#claim.catchesUp
          ? this.#planCatchUp(difference, nowMs)
          : this.#plan(difference, nowMs, round, revisits)
        progress.countDifferences(due.length)
        transfers.push(due)
      } else if (round === 'first' && !hasCandidates(listing)) revisits.matching.push(leaf)
      await this.#worker.giveWay()
    }
    if (this.#spec.dryRun) this.#reportUnrepaired(transfers.flat())
    else await this.#transferRows(transfers.flat().map((each) => this.#withinRoom(each)))
    if (round === 'first') for (const leaf of leaves) this.#progressOfLeaf(leaf).countLeaf()
  }

  /** Tells the observer of a dry run which keys differ. Any other session names the rows as it transfers them. */
  #reportUnrepaired(transfers: readonly RowTransfer[]): void {
    for (const { leaf, key, ship } of transfers)
      this.#spec.observer?.found(key ?? { leaf }, ship === null ? 'self' : 'peer')
  }

  /** Sends a digest of each row, and resolves with the rows of either side that have no identical row on the other. */
  async #compareLeaves(
    listing: Listing,
    round: Round,
    share = wholeLeaf
  ): Promise<LeafDifference[]> {
    const { leaves } = listing
    const contents = listing.contents.map((each) => inShare(each, share, this.#salt))
    const elapsedMs = () => Math.ceil(this.#options.clock.monotonic() - this.#passStartedMs)
    const contentsAfter = (ms: number) => contents.map((each) => this.#facts.contentOf(each, ms))
    const sentAfterMs = elapsedMs()
    const sent = contentsAfter(sentAfterMs)
    const entries = sent.flatMap(({ rows }) => rows)
    if (entries.length > listedRowsMax) return this.#compareInParts(listing, round, share)
    // Candidates are few, and their names are longer than a whole digest. They therefore need no second, wide round.
    const wide = round === 'wide' || hasCandidates(listing)
    const width = wide ? digestLengths.wideEntry : digestLengths.entry
    const value = {
      leafDeltas: encodeDeltas(leaves),
      rowCounts: sent.map(({ rows }) => rows.length),
      entryDigests: Buffer.concat(entries.map((row) => row.entryDigest.subarray(0, width))),
      wide,
      elapsedMs: sentAfterMs,
      ignoresRemainders: contents.every((each) => this.#followsLogs(each)),
      ...encodeCandidates(listing),
      ...share
    }
    const response = await this.#peer.ask({ case: 'leaves', value })
    const headers = decodeHeaders(response)
    const unexplained = new Set(decodeDeltas(response.unexplainedDeltas))
    checkMessage(unexplained.size === 0 || hasCandidates(listing), 'a whole leaf is not explained')
    this.#counters.rowsReadByPeer += response.rowsRead
    this.#spec.observer?.comparedRows(
      sumOf(sent.slice(0, headers.length), ({ rows }) => rows.length)
    )
    const unmatched = new Set(decodeDeltas(response.unmatchedDeltas).map((i) => entries[i]?.key))
    checkMessage(!unmatched.has(undefined), 'an unmatched entry does not exist')
    // The peer may have collected further versions while the request was on its way.
    const current = contentsAfter(elapsedMs())
    const differences = headers.map((theirs, i) => {
      const [leaf, content] = [leaves[i], current[i]]
      checkMessage(leaf !== undefined && content !== undefined, 'the response has too many leaves')
      const ours = content.rows.filter(({ key }) => unmatched.has(key))
      const isExplained = !unexplained.has(i) && contents[i]?.remainder !== null
      return { leaf, ours, theirs, collectable: content.collectable, isExplained }
    })
    const { length } = differences
    if (length === leaves.length) return differences
    if (length === 0) return this.#compareInParts(listing, round, share)
    return [...differences, ...(await this.#compareLeaves(partOf(listing, length), round))]
  }

  /** Compares leaves that are too large for one message: the first apart from the others, or a single leaf in two halves. */
  async #compareInParts(listing: Listing, round: Round, { share, shareBits }: LeafShare) {
    if (listing.leaves.length > 1) {
      const first = await this.#compareLeaves(partOf(listing, 0, 1), round)
      return [...first, ...(await this.#compareLeaves(partOf(listing, 1), round))]
    }
    checkMessage(shareBits < 31, 'the response has no leaf')
    const half = (bit: number) => ({
      share: share + bit * 2 ** shareBits,
      shareBits: shareBits + 1
    })
    const [a] = await this.#compareLeaves(listing, round, half(0))
    const [b] = await this.#compareLeaves(listing, round, half(1))
    assert(a !== undefined && b !== undefined, 'each half has its difference')
    const [ours, theirs] = [a.ours.concat(b.ours), a.theirs.concat(b.theirs)]
    const collectable = a.collectable.concat(b.collectable)
    return [
      { leaf: a.leaf, ours, theirs, collectable, isExplained: a.isExplained && b.isExplained }
    ]
  }

  /** Returns the transfers that are due now. A write that may still be replicating is left to the last round. */
  #plan(difference: LeafDifference, nowMs: number, round: Round, revisits: Revisits) {
    const replica = this.#replica
    const { table, connectedSinceMs } = this.#spec
    const progress = this.#progressOfLeaf(difference.leaf)
    const rules = { replica, salt: this.#salt, nowMs, connectedSinceMs }
    const transfers = planTransfers(difference, rules)
    if (transfers.length === 0 && difference.collectable.length === 0) {
      progress.obstacle = 'rows differ although neither replica lacks a version'
    }
    for (const { youngMs, dots } of transfers) {
      if (youngMs === 0) continue
      revisits.young.add(difference.leaf)
      revisits.youngMs = Math.max(revisits.youngMs, youngMs)
      // A version above the report table may differ, because the proof does not cover it.
      const isReported = (dot: Dot) => replica.facts.isReported(table, progress.partition, dot)
      if (round === 'last' && dots.some(isReported)) {
        mark('a recent difference prevents a proof')
        progress.obstacle = 'rows that differ are still being written'
      }
    }
    return transfers.filter(({ youngMs }) => youngMs === 0)
  }

  /**
   * Fetches every version that this node lacks, however young. Ships only versions that the peer may have deleted, so
   * that its peer check judges them before this node adopts its watermark.
   */
  #planCatchUp(difference: LeafDifference, nowMs: number): RowTransfer[] {
    const replica = this.#replica
    const progress = this.#progressOfLeaf(difference.leaf)
    const { partition } = progress
    const lowBound = this.#spec.lowBounds?.get(partition) ?? 0
    const belowLowBound = difference.ours.flatMap(({ versions }) =>
      versions.filter(({ acceptance }) => acceptance && acceptance.ballot < lowBound)
    )
    const mayBeDeleted = (dot: Dot) =>
      this.#facts.mayHaveDeleted(partition, dot) || hasDot(belowLowBound, dot)
    const isReported = (dot: Dot) => replica.facts.isReported(this.#spec.table, partition, dot)
    const rules = { replica, salt: this.#salt, nowMs, connectedSinceMs: Infinity }
    return planTransfers(difference, rules).flatMap((transfer) => {
      const isSuspect = transfer.ship?.dots.some(mayBeDeleted)
      // The reported writes are a fixed set, so the passes that confirm them come to an end.
      if (isSuspect || transfer.fetch.some(isReported)) progress.hasOnlyNewWrites = false
      if (isSuspect) return transfer
      return transfer.fetch.length > 0 ? { ...transfer, ship: null } : []
    })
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
