import { mark } from '../../core/coverage-marks.ts'
import { partitionOf } from '../../ring/ring-position.ts'
import type { BallotRow } from '../../storage/rows/ballot-store.ts'
import { unlessDamaged } from '../../storage/rows/damage.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { rowOnly } from '../../storage/rows/row-loader.ts'
import type { Store } from '../../storage/rows/store.ts'
import { type Generations, modeOf } from '../../storage/rows/stored-bucket.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { Standings } from '../standings.ts'
import { joinWatermarks } from '../tombstones/watermark-vector.ts'
import type { Watermarks } from '../tombstones/watermarks.ts'
import { type PeerCheckVote, type PeerCheckVotes, voteOn } from './resurrection-rule.ts'

export interface VoterOptions {
  readonly store: Store
  readonly partitions: number
  readonly standings: Pick<Standings, 'may' | 'standingOf'>
  /** The standings of the consistent keys alone. */
  readonly voteStandings: Pick<Standings, 'may' | 'standingOf'>
  readonly watermarks: Watermarks
  /** The replica's ballots, which judge the versions of consistent keys. */
  readonly ballots: {
    rowOf(partition: number): BallotRow
    /** Called before a version is staged. `sender` is its holder, if that is known. */
    noteVersion(partition: number, ballot: number, sender: string | null): void
    markDamaged(partition: number): void
  }
  readonly generations: Generations
  /**
   * Verifies the key's leaf against the Merkle tree; a mismatch voids the partition's watermark.
   * Resolves with false if the tree may itself have missed rows in a crash.
   */
  readonly checkRows: (key: ObjectKey) => Promise<boolean>
}

/**
 * Casts this replica's votes in peer checks: whether it holds a version, or has deleted it. In all methods, `ballot` is
 * that of a consistent key's version, and 0 for any other key.
 */
export class Voter {
  readonly #options: VoterOptions

  constructor(options: VoterOptions) {
    this.#options = options
  }

  /** Votes on each dot. Before it votes `lacks`, the replica verifies that it has lost no rows. */
  async votes(key: ObjectKey, dots: readonly Dot[], ballot = 0): Promise<PeerCheckVotes> {
    const vote = () =>
      this.#options.store.withRows(key, rowOnly, () => this.#votesNow(key, dots, ballot))
    const unchecked = await vote()
    if (!unchecked.votes.includes('lacks')) return unchecked
    const leaf = await this.checkLeaf(key)
    if (leaf === 'unreadable') return { ...unchecked, votes: dots.map(() => 'unknown') }
    const checked = await vote()
    if (leaf === 'verified') return checked
    mark('a replica that may have lost rows votes unsure')
    return { ...checked, votes: checked.votes.map((one) => (one === 'lacks' ? 'unsure' : one)) }
  }

  /**
   * Answers a peer's check like `votes`. The peer weighs a held version by this node's floor, so the answer also says
   * whether damage has lowered that floor.
   */
  async votesForPeer(key: ObjectKey, dots: readonly Dot[], ballot = 0): Promise<PeerCheckVotes> {
    const { votes, floor } = await this.votes(key, dots, ballot)
    const isDamaged = this.#standingsFor(ballot).standingOf(this.partitionOf(key)) === 'damaged'
    return { votes: votes.map((vote) => (vote === 'has' && isDamaged ? 'damaged' : vote)), floor }
  }

  /**
   * Compares the rows of the key's leaf with the Merkle tree. After `verified`, any lost row has put the partition in
   * doubt. `unconfirmed` means that the tree itself may have missed rows in a crash.
   */
  async checkLeaf(key: ObjectKey): Promise<'verified' | 'unconfirmed' | 'unreadable'> {
    try {
      return (await this.#options.checkRows(key)) ? 'verified' : 'unconfirmed'
    } catch {
      // Whatever the cause, the replica cannot vouch for the leaf. The store has reported any damage.
      return 'unreadable'
    }
  }

  /**
   * Whether this replica has had every version of the ballot, or a later one. Such a version may have been deleted and
   * collected since, so it needs a peer check (rule 9 of docs/internals/consistent.md).
   */
  isBelowLowBound(key: ObjectKey, ballot: number): boolean {
    return ballot > 0 && ballot < this.#options.ballots.rowOf(this.partitionOf(key)).lowBound
  }

  /** The row must be loaded. */
  #votesNow(key: ObjectKey, dots: readonly Dot[], ballot: number): PeerCheckVotes {
    const { store, watermarks, ballots, generations } = this.#options
    const standings = this.#standingsFor(ballot)
    const partition = this.partitionOf(key)
    const watermark =
      ballot > 0 ? watermarks.vectorForVotes(partition) : watermarks.vector(partition)
    const floor = joinWatermarks(watermarks.floor(partition), watermark)
    const all = (vote: PeerCheckVote) => ({ floor, votes: dots.map(() => vote) })
    if (!standings.may('attest', partition)) return all('unfilled')
    if (ballot > 0 && ballots.rowOf(partition).disk === 'unsound') return all('unfilled')
    // A dropped row is missing without having been deleted.
    if (generations.isDropped(key.bucket)) return all('unknown')
    const judged = unlessDamaged(() => {
      const copy = {
        held: store.read(key)?.versions ?? [],
        mode: modeOf(key),
        watermark,
        isBehind: !standings.may('serve', partition),
        isBelowLowBound: this.isBelowLowBound(key, ballot)
      }
      const votes = dots.map((dot) => voteOn(dot, copy))
      // The unproven version of a consistent key may be the tombstone that the asking replica has collected.
      return {
        floor,
        votes: votes.map((one) => (ballot > 0 && one === 'unsure' ? 'unknown' : one))
      }
    })
    return judged ?? all('unknown')
  }

  #standingsFor(ballot: number): VoterOptions['standings'] {
    return ballot > 0 ? this.#options.voteStandings : this.#options.standings
  }

  partitionOf({ ringPosition }: ObjectKey): number {
    return partitionOf(ringPosition, this.#options.partitions)
  }
}
