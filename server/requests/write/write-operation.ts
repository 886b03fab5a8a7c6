import { noBytes } from '../../../core/bytes.ts'
import { AnnealError, type ErrorDetails } from '../../../core/errors.ts'
import { smallMessageBytesMax } from '../../../core/limits.ts'
import { partitionOf } from '../../../ring/token.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Coordinated, CoordinateRules, Write } from '../../../storage/versions/apply-write.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import { kindOfWrite, type WriteKind } from '../../../storage/versions/write-kind.ts'
import type { Outcome } from '../../peers/peer-link.ts'
import { decodeDetails } from '../../peers/wire/failure-details.ts'
import type { Failure, ReplicateRequest, Request } from '../../peers/wire/frames.ts'
import {
  type CoordinatorContext,
  fallbacksFor,
  quorumContext,
  replicasOf
} from '../coordinator-context.ts'
import type { Deadline, Deadlines } from '../deadlines.ts'
import { type FallbackPlan, type Fallbacks, planFallbacks } from '../fallbacks.ts'
import {
  anyReplica,
  canBeMet,
  type Quorum,
  type QuorumNumbers,
  resolveQuorum,
  shortfall
} from '../quorum.ts'
import type { WriteOptions, WriteResult } from './write-coordinator.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { type WriteDecision, WriteTally } from './write-tally.ts'

const epochRetriesMax = 3
const fallbacksTriedMax = 2

export interface WriteContext extends CoordinatorContext {
  /** Of the writes that are under way. */
  readonly deadlines: Deadlines
  /** By what a write of the key that comes now is coordinated. */
  readonly rulesOf: (key: ObjectKey) => CoordinateRules
}

/** One write on the node that coordinates it, a replica or one that stands in: the effects around a WriteTally. */
export class WriteOperation {
  readonly #context: WriteContext
  readonly #key: ObjectKey
  readonly #options: WriteOptions
  readonly #resolve: (result: WriteResult) => void
  readonly #reject: (error: Error) => void
  readonly #startedMs: number
  /** Whether this node is no replica of the key, and stands in for one. */
  readonly #asFallback: boolean
  /** Replicas that went by another ring, once for each time. */
  readonly #epochRetries: string[] = []
  readonly #overloaded: string[] = []
  /** Replicas whose disks have no room for this write, with what they said of it. */
  readonly #refusedFull = new Map<string, ErrorDetails>()
  #kind: WriteKind = 'value'
  /** Null where all replicas can be reached, as nearly always. */
  #plan: FallbackPlan | null = null
  /** Who is left to stand in; null before anybody had to. */
  #fallbacks: Fallbacks | null = null
  /** By replica, once for each node that was to stand in for it. */
  readonly #fallbacksTried: string[] = []
  #replicas: readonly string[] = []
  #quorum: Quorum = []
  #tally = new WriteTally([], [])
  #coordinated: Coordinated | null = null
  #versions: Versions = []
  /** The merged object, as every other replica gets it. */
  #object: Buffer = noBytes
  /** What takes it there; the same value for all, so that it is encoded once. */
  #replicate: ReplicateRequest | null = null
  /**
   * Resolves when this node's own copy is durable, and only then hints are handed to other nodes: what lies nowhere but
   * among the hints of others no report accounts for, and once watermarks had passed it, it would be set aside as if it
   * had been deleted.
   */
  #ownCopy: Promise<void> = Promise.resolve()
  /** What still has to tell where the write lies; until then this node vouches for nothing from it on. */
  #pending = 0
  /** Peers are asked with a deadline of their own; the disk of this node has none, nor has what waits for it. */
  #deadline: Deadline | null = null

  constructor(
    context: WriteContext,
    key: ObjectKey,
    options: WriteOptions,
    asFallback: boolean,
    resolve: (result: WriteResult) => void,
    reject: (error: Error) => void
  ) {
    this.#asFallback = asFallback
    this.#context = context
    this.#key = key
    this.#options = options
    this.#resolve = resolve
    this.#reject = reject
    this.#startedMs = context.clock.monotonic()
  }

  start(write: Write): void {
    this.#kind = kindOfWrite(write)
    try {
      this.#prepare()
      this.#coordinate(write)
    } catch (thrown) {
      this.#reject(AnnealError.from(thrown))
      return
    }
    const timeOut = () => this.#carryOut(this.#tally.timeOut())
    this.#deadline = this.#context.deadlines.set(this.#startedMs + this.#options.timeoutMs, timeOut)
    for (const replica of this.#replicas) {
      if (replica === this.#context.selfId) continue
      if (this.#plan?.down.includes(replica)) this.#sendElsewhere(replica, this.#plan)
      else this.#send(replica)
    }
  }

  /** Refuses at once, before anything is stored, what cannot be acknowledged anyway. */
  #prepare(): void {
    const { selfId, peers } = this.#context
    this.#replicas = replicasOf(this.#context, this.#key)
    this.#quorum = this.#quorumOf(this.#replicas)
    const isUp = (id: string) => id === selfId || peers.accepts(id, this.#kind)
    const allUp = this.#replicas.every(isUp)
    if (this.#asFallback || !allUp) this.#planFallbacks(isUp)
    const plan = this.#plan
    const counts = (id: string) => isUp(id) || plan?.fallbacks.has(id) === true || id === plan?.own
    if (!canBeMet(this.#quorum, allUp ? anyReplica : counts)) {
      throw this.#unavailable(counts, shortfall(this.#quorum, counts, anyReplica), false)
    }
    this.#tally = new WriteTally(this.#replicas, this.#quorum)
  }

  #unavailable(
    counts: (replica: string) => boolean,
    numbers: QuorumNumbers,
    mayBeStored: boolean
  ): AnnealError {
    return writeUnavailable(this.#context, {
      kind: this.#kind,
      replicas: this.#replicas,
      quorum: this.#quorum,
      counts,
      numbers,
      mayBeStored,
      refused: this.#refusedFull
    })
  }

  #quorumOf(replicas: readonly string[]): Quorum {
    const { w, localRegion } = this.#options
    return resolveQuorum(w, 'w', quorumContext(this.#context, replicas, localRegion))
  }

  #planFallbacks(acceptsWrites: (id: string) => boolean): void {
    const { hints, selfId, peers } = this.#context
    if (hints === null) return
    const states = { acceptsWrites, isUp: (id: string) => id === selfId || peers.isUp(id) }
    const free = this.#options.sloppy ? this.#freeFallbacks() : null
    this.#plan = planFallbacks(this.#replicas, states, free, this.#asFallback ? selfId : null)
  }

  #freeFallbacks(): Fallbacks {
    const { selfId, peers } = this.#context
    const isHealthy = (id: string) => id === selfId || peers.accepts(id, this.#kind)
    this.#fallbacks ??= fallbacksFor(this.#context, this.#key, isHealthy)
    return this.#fallbacks
  }

  #coordinate(write: Write): void {
    const { local, hints, selfId } = this.#context
    if (this.#asFallback) return this.#coordinateAsFallback(write)
    const kept = this.#plan?.kept ?? []
    const { result, row, durable } = local.coordinate(
      this.#key,
      write,
      this.#rules(),
      hints === null || kept.length === 0
        ? undefined
        : ({ versions }) => hints.changes(kept, this.#key, versions)
    )
    if (row === null) throw new AnnealError('internal', 'a write left nothing behind')
    this.#object = local.wholeObject(this.#key, row)
    this.#begun(
      result,
      durable,
      () => this.#carryOut(this.#tally.add(selfId, { kind: 'acknowledged' })),
      () => this.#failed(selfId, false)
    )
  }

  /**
   * The write has its time by then. A stall before that is noticed, and after a later one the write is as old as it looks: it
   * does not take the place of what was written meanwhile.
   */
  #rules(): CoordinateRules {
    const { rulesOf, peers, selfId } = this.#context
    const rules = rulesOf(this.#key)
    const { wantedMs, wholeContext } = this.#options
    if (peers.hasStalledSince(wantedMs)) throw begunTooLate(selfId)
    return wholeContext === true ? { ...rules, contextEntriesMax: Number.POSITIVE_INFINITY } : rules
  }

  /** `stored` and `failed`: what comes of this node's own copy. */
  #begun(
    coordinated: Coordinated,
    durable: Promise<void>,
    stored: () => void,
    failed: () => void
  ): void {
    this.#coordinated = coordinated
    this.#versions = coordinated.versions
    this.#ownCopy = durable
    this.#context.elsewhere.begun(coordinated.version.dot)
    this.#pending++
    durable.then(
      () => {
        this.#told()
        stored()
      },
      () => {
        this.#told()
        failed()
      }
    )
  }

  #told(): void {
    if (--this.#pending > 0 || this.#coordinated === null) return
    this.#context.elsewhere.ended(this.#coordinated.version.dot)
  }

  /** Kept here, in place of one replica, before anybody else is sent it. */
  #coordinateAsFallback(write: Write): void {
    const { hints, selfId } = this.#context
    if (hints === null || this.#plan === null) {
      throw new AnnealError('not_ready', `node ${selfId} does not stand in for anybody`)
    }
    const { own, kept } = this.#plan
    const targets = own === null ? kept : [own, ...kept]
    const { result, durable } = hints.coordinate(this.#key, write, this.#rules(), targets)
    this.#object = encodeObject(result.versions, 'whole')
    this.#begun(
      result,
      durable,
      () => {
        this.#carryOut(this.#tally.kept())
        if (own !== null) this.#carryOut(this.#tally.addFallback(own, selfId))
      },
      () => {
        if (own !== null) this.#failed(own, false)
      }
    )
  }

  /** What this node keeps for the replica lies beside the row already, or beside the hint. */
  #sendElsewhere(replica: string, { fallbacks, own }: FallbackPlan): void {
    const fallback = fallbacks.get(replica)
    if (fallback !== undefined) this.#sendHint(replica, fallback)
    else if (replica !== own) this.#failed(replica, false)
  }

  #sendHint(replica: string, fallback: string): void {
    const { bucket, key } = this.#key
    const body = { kind: 'storeHint', bucket, key, object: this.#object, target: replica } as const
    const heard = (outcome: Outcome) => {
      if (outcome.kind === 'acknowledged' || isUnknown(outcome)) this.#keptBy(fallback)
      if (outcome.kind !== 'acknowledged') return this.#missed(replica, outcome)
      this.#carryOut(this.#tally.addFallback(replica, fallback))
    }
    this.#fallbacksTried.push(replica)
    this.#pending++
    this.#ownCopy.then(
      () => {
        this.#request(fallback, body, heard)
        this.#told()
      },
      () => {
        this.#failed(replica, false)
        this.#told()
      }
    )
  }

  #keptBy(fallback: string): void {
    if (this.#coordinated === null) return
    const { cluster, elsewhere } = this.#context
    const partition = partitionOf(this.#key.token, cluster.ring.partitions)
    elsewhere.kept(fallback, partition, this.#coordinated.version.dot)
  }

  #send(replica: string): void {
    const { bucket, key } = this.#key
    const object = this.#object
    this.#replicate ??= { kind: 'replicate', bucket, key, object, synced: false }
    this.#request(replica, this.#replicate, (outcome) => this.#heard(replica, outcome))
  }

  #request(node: string, body: Request, heard: (outcome: Outcome) => void): void {
    const channel = this.#object.length > smallMessageBytesMax ? 'bulk' : 'small'
    this.#pending++
    this.#context.peers.request(node, channel, body, this.#leftMs(), (outcome) => {
      heard(outcome)
      this.#told()
    })
  }

  #leftMs(): number {
    return this.#options.timeoutMs - (this.#context.clock.monotonic() - this.#startedMs)
  }

  #heard(replica: string, outcome: Outcome): void {
    if (outcome.kind === 'acknowledged') {
      this.#context.local.setAside(this.#key, outcome.quarantined)
      return this.#carryOut(this.#tally.add(replica, { kind: 'acknowledged' }))
    }
    if (outcome.kind === 'failure' && outcome.code === 'epoch') {
      if (this.#epochRetries.filter((id) => id === replica).length < epochRetriesMax) {
        this.#epochRetries.push(replica)
        this.#pending++
        return this.#context.peers.gossipMetadata(replica, this.#leftMs(), () => {
          this.#sendByNewRing(replica)
          this.#told()
        })
      }
    }
    if (isOverloaded(outcome)) this.#overloaded.push(replica)
    if (isFull(outcome)) this.#refusedFull.set(replica, decodeDetails(outcome.details))
    this.#missed(replica, outcome)
  }

  /**
   * The replica does not have the write, or did not say so: somebody keeps it for the replica. As long as it is not
   * decided that may be another node, which then counts; afterwards, and where nobody is left, it is this one.
   */
  #missed(replica: string, outcome: Outcome): void {
    const { hints } = this.#context
    const unknown = isUnknown(outcome)
    if (hints === null || (outcome.kind === 'failure' && outcome.code === 'bad_request')) {
      return this.#failed(replica, unknown)
    }
    const tried = this.#fallbacksTried.filter((id) => id === replica).length
    // A replica that only takes no writes now is still asked by reads, which would not find what a stand-in has.
    const isAsked = tried === 0 && (isFull(outcome) || isOverloaded(outcome))
    const isOpen = this.#options.sloppy && !unknown && !isAsked && !this.#tally.decided
    const fallback =
      isOpen && tried < fallbacksTriedMax ? this.#freeFallbacks().take(replica) : null
    if (fallback !== null) return this.#sendHint(replica, fallback)
    hints.keep(replica, this.#key, this.#versions)
    this.#failed(replica, unknown)
  }

  #failed(replica: string, unknown: boolean): void {
    this.#carryOut(this.#tally.add(replica, { kind: 'failed', unknown }))
  }

  /** The member sets differed: by the ring of the exchanged views, some replicas may be new and others count no more. */
  #sendByNewRing(replica: string): void {
    const replicas = replicasOf(this.#context, this.#key)
    const quorum = this.#quorumOf(replicas)
    const added = this.#tally.changeReplicas(replicas, quorum)
    this.#replicas = replicas
    this.#quorum = quorum
    this.#fallbacks = null
    if (replicas.includes(replica) && !added.includes(replica)) this.#send(replica)
    for (const id of added) if (id !== this.#context.selfId) this.#send(id)
  }

  #carryOut(decision: WriteDecision): void {
    if (decision.kind === 'wait') return
    if (this.#deadline !== null) this.#context.deadlines.clear(this.#deadline)
    if (decision.kind === 'done') this.#done()
    else this.#fail(decision.timedOut)
  }

  #done(): void {
    const { acknowledged, asked, hinted } = this.#tally
    if (this.#coordinated === null) return
    const { context, headsOnly, contextTimeMs, version } = this.#coordinated
    this.#resolve({
      context,
      headsOnly,
      contextTimeMs,
      contentHash: version.contentHash,
      expiresAtMs: version.expiresAtMs,
      coordinator: this.#context.selfId,
      answered: acknowledged,
      asked,
      hinted,
      versions: this.#options.returnObject ? this.#versions : null
    })
  }

  #fail(timedOut: boolean): void {
    const numbers = this.#tally.shortfall
    if (!timedOut && this.#overloaded.length > 0) {
      this.#reject(
        new AnnealError(
          'overloaded',
          `the write needs ${numbers.needed} replicas and ${[...new Set(this.#overloaded)].join(', ')} had too much to do: it is not confirmed, though it may still surface; try again in a second`,
          { ...numbers }
        )
      )
      return
    }
    if (!timedOut) {
      this.#reject(this.#unavailable((id) => this.#tally.mayCount(id), numbers, true))
      return
    }
    const { timeoutMs } = this.#options
    this.#reject(
      new AnnealError(
        'timeout',
        `only ${numbers.answered} of the ${numbers.needed} replicas that the write needs confirmed it within ${timeoutMs} ms: whether it was stored is not known; read the key before you write it again`,
        { ...numbers }
      )
    )
  }
}

export function isBegunTooLate(thrown: unknown): boolean {
  if (!(thrown instanceof AnnealError)) return false
  return thrown.code === 'overloaded' && thrown.details['stored'] === false
}

/** Refuses a write that its client may have given up. To a client that still waits, the node is one that has too much to do. */
export function begunTooLate(selfId: string): AnnealError {
  const detail = `node ${selfId} has too much to do and did not begin this write in time: nothing was written; try again in a second, or another node`
  return new AnnealError('overloaded', detail, { stored: false })
}

/** Whoever was asked may have done it, or may yet. */
function isUnknown(outcome: Outcome): boolean {
  return outcome.kind === 'noResponse' && outcome.reason === 'timeout'
}

function isFull(outcome: Outcome): outcome is Failure {
  return outcome.kind === 'failure' && outcome.code === 'disk_full'
}

function isOverloaded(outcome: Outcome): boolean {
  if (outcome.kind === 'failure') return outcome.code === 'overloaded'
  return outcome.kind === 'noResponse' && outcome.reason === 'overloaded'
}
