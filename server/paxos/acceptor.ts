import { equalBytes, noBytes } from '../../core/bytes.ts'
import type { AnnealError } from '../../core/errors.ts'
import { checkInput } from '../../core/errors.ts'
import type { Ring } from '../../ring/ring.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import { unlessDamaged } from '../../storage/rows/damage.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import type { Store } from '../../storage/rows/store.ts'
import { checkedBallot, isWrittenBack } from '../../storage/versions/acceptance.ts'
import { decodeSentObject } from '../../storage/versions/object-codec.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { ClusterClock } from '../cluster/cluster-clock.ts'
import type { Body } from '../peers/requests.ts'
import { type LocalReplica, needsToReceive } from '../replica/local-replica.ts'
import type { Ballots } from './ballots.ts'

interface AcceptorParts {
  readonly ring: () => Ring
  readonly store: Store
  readonly local: LocalReplica
  readonly ballots: Ballots
  readonly clock: Pick<ClusterClock, 'now' | 'isGuessed'>
  readonly writesRefused: (kind: WriteKind) => AnnealError | null
}

type Verdict = 'granted' | 'refused' | 'abstains'

/** The partition of a request, and the proposer that sent it. */
interface Origin {
  readonly partition: number
  readonly sender: string
  readonly start: number
}

/**
 * Answers the requests of a proposer: the acceptor of CASPaxos (Rystsov, 2018), with one promise for a whole
 * partition. It sends a vote only after the promise and the version are synced.
 *
 * Errors: methods throw or reject with DecodeError, `overloaded`, `disk_full` or the store's failure.
 */
export class Acceptor {
  readonly #parts: AcceptorParts

  constructor(parts: AcceptorParts) {
    this.#parts = parts
  }

  /** Promises to refuse all lower ballots in the partition. */
  async prepare(
    { partition, ballot, starts }: Body<'prepare'>,
    sender: string
  ): Promise<Body<'vote'>> {
    const { ballots } = this.#parts
    const origin = this.#originOf(partition, starts, sender)
    // Two proposers may choose the same ballot, and only one of them may win it.
    const isTaken = ballots.votes(partition) && ballot === ballots.rowOf(partition).promise
    return this.#onceSynced(
      this.voteOf(partition, isTaken ? 'refused' : this.#judge(origin, ballot))
    )
  }

  /** Returns the accepted version of a key. A replica that does not vote returns it too, because it may have the only intact copy (rule 2). */
  read(request: Body<'readAccepted'>, sender: string): Body<'vote'> | Promise<Body<'vote'>> {
    const { store } = this.#parts
    const key = keyOf(request.bucket, request.key)
    const origin = this.#originOf(this.#partitionOf(key), request.starts, sender)
    const isSame = (row: Row) => equalBytes(row.objectHash, request.objectHash)
    return store.withRows(
      key,
      { row: true, values: (row) => (isSame(row) ? [] : row.versions) },
      () => {
        // The row comes first, because the discovery of damage ends this replica's vote.
        const found = readAccepted(store, key, (row) =>
          isSame(row) ? 'same' : store.wholeObject(key, row)
        )
        const vote = this.voteOf(origin.partition, this.#judge(origin, request.ballot))
        if (vote.refused || found === null) return this.#onceSynced(vote)
        return this.#onceSynced(
          found === 'same' ? { ...vote, same: true } : { ...vote, object: found }
        )
      }
    )
  }

  /** Tells whether all the ballots still hold. It reads no row. */
  confirm(
    { partitions, ballots, starts }: Body<'confirm'>,
    sender: string
  ): Body<'vote'> | Promise<Body<'vote'>> {
    const [first] = partitions
    checkInput(first !== undefined && ballots.length === partitions.length, 'a ballot is missing')
    const { start } = this.#originOf(first, starts, sender)
    const holds = (partition: number, i: number) =>
      this.#parts.ring().replicas(partition).includes(sender) &&
      this.#judge({ partition, sender, start }, ballots[i] ?? 0) === 'granted'
    return this.#onceSynced(this.voteOf(first, partitions.every(holds) ? 'granted' : 'refused'))
  }

  /** Stores a version, unless its ballot is below the promise. A replica that does not vote stores it too, as it would from repair. */
  async accept(
    { bucket, key: name, object, checksum, starts, wasLocked, addsNoValue }: Body<'accept'>,
    sender: string
  ): Promise<Body<'vote'>> {
    const { store, local, ballots, writesRefused } = this.#parts
    const key = keyOf(bucket, name)
    const partition = this.#partitionOf(key)
    const origin = this.#originOf(partition, starts, sender)
    const versions = decodeSentObject(object, checksum)
    const [{ acceptance, tombstone } = {}] = versions
    checkInput(acceptance !== undefined, 'a proposed version has no ballot')
    // A read may need the write-back, so a nearly full disk uses its reserve for it.
    const refusal = writesRefused(
      tombstone || addsNoValue
        ? 'delete'
        : wasLocked || isWrittenBack(acceptance)
          ? 'move'
          : 'value'
    )
    if (refusal !== null) throw refusal
    return store.withRows(key, needsToReceive(versions), async () => {
      const tenure = ballots.tenureIn(partition)
      const verdict = this.#judge(origin, acceptance.ballot)
      if (verdict === 'refused' || this.#isFromEarlierStart(origin))
        return this.voteOf(partition, verdict)
      const received = local.receive(key, versions, sender, object)
      const [{ kind }] = await Promise.all([received, store.written()])
      const counts = kind === 'taken' && tenure === ballots.tenureIn(partition)
      return this.voteOf(partition, counts ? verdict : 'abstains')
    })
  }

  /** Builds the answer to a proposer. It carries the promise, the start counters and the time, whatever the verdict. */
  voteOf(partition: number, verdict: Verdict): Body<'vote'> {
    const { ballots, ring, clock } = this.#parts
    return {
      kind: 'vote',
      granted: verdict === 'granted',
      refused: verdict === 'refused',
      promise: ballots.rowOf(partition).promise,
      starts: ballots.starts.encode(ring().replicas(partition)),
      same: false,
      object: noBytes,
      timeMs: clock.isGuessed ? 0 : clock.now()
    }
  }

  /** Decides about a ballot, and raises the promise to one that it grants (rule 1). */
  #judge(origin: Origin, ballot: number): Verdict {
    const { ballots } = this.#parts
    const { partition } = origin
    checkedBallot(ballot)
    if (ballot < ballots.rowOf(partition).promise) return 'refused'
    if (!ballots.votes(partition) || this.#isFromEarlierStart(origin)) return 'abstains'
    ballots.raisePromise(partition, ballot)
    return 'granted'
  }

  #isFromEarlierStart({ sender, start }: Origin): boolean {
    return start < this.#parts.ballots.starts.of(sender)
  }

  /** Merges the start counters of a request (rule 12). */
  #originOf(partition: number, starts: Uint8Array, sender: string): Origin {
    const replicas = this.#parts.ring().replicas(partition)
    checkInput(replicas.includes(sender), 'the proposer is not a replica of the partition')
    return {
      partition,
      sender,
      start: this.#parts.ballots.starts.receive(replicas, starts, sender)
    }
  }

  #onceSynced(vote: Body<'vote'>): Body<'vote'> | Promise<Body<'vote'>> {
    return this.#parts.ballots.unsynced?.then(() => vote) ?? vote
  }

  #partitionOf({ ringPosition }: ObjectKey): number {
    return partitionOf(ringPosition, this.#parts.ring().partitions)
  }
}

/**
 * Passes the loaded row of a consistent key to `use`, or returns null if there is none. A damaged row counts as missing,
 * because the replica votes again only after a catch-up has found no better copy.
 */
export function readAccepted<T>(store: Store, key: ObjectKey, use: (row: Row) => T): T | null {
  return unlessDamaged(() => {
    const row = store.read(key)
    return row && use(row)
  })
}
