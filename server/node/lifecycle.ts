import type { AnnealError } from '../../core/errors.ts'
import { amount } from '../../core/wording.ts'
import { allPartitions } from '../../ring/ring.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { HealthCheck } from '../api/health-api.ts'
import { absenteeNotice } from '../cluster/buckets/absentees.ts'
import type { ClusterClock } from '../cluster/cluster-clock.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { removedNotice } from '../cluster/own-record.ts'
import type { Founding } from '../membership/founding.ts'
import type { Ballots } from '../paxos/ballots.ts'
import type { BallotCatchUps } from '../paxos/catch-up/ballot-catch-ups.ts'
import type { Peers } from '../peers/peers.ts'

/** The parts of a node that decide whether it is ready. */
interface Sources {
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly clock: ClusterClock
  /** The error with which the storage has failed; null while it works. */
  readonly failure: () => AnnealError | null
  readonly founding: Pick<Founding, 'waitingReason'>
  readonly ballots: Pick<Ballots, 'isInUse'>
  readonly ballotCatchUps: Pick<BallotCatchUps, 'abstentions' | 'hasWaited'>
  readonly trees: Pick<MerkleTrees, 'partitions' | 'isTrusted'>
  readonly isChangingSecret: boolean
}

/** A node that has only its own clock gives its peers this long to connect, even if its first attempts have failed. */
const guessAfterMs = 2000

/** An announced stop that does not follow within this time is forgotten, so that it holds up no other node. */
const announcedStopMs = 60_000

/** Tells whether a node is starting, ready or stopping, and why it is not ready. */
export class Lifecycle {
  /** Resolved at the end of `startNode`. A node that founds a cluster of one has done so by then. */
  readonly started = Promise.withResolvers<void>()
  readonly #sources: Sources
  readonly #startedMs: number
  /** The unfinished writes and commands that peers have forwarded to this node. */
  readonly #forwarded = new Set<Promise<unknown>>()
  /** The node has no root token in a cluster that needs tokens, so it serves its peers but no client. */
  lacksRootToken = false
  /** During a change of the secret, the partitions whose trees have not been rebuilt since the start. */
  #recounting: readonly number[]
  #isStopping = false
  #aboutToStopUntilMs = -Infinity
  readonly #beforeServing: (() => void)[] = []

  constructor(sources: Sources) {
    this.#sources = sources
    this.#startedMs = sources.clock.monotonic()
    this.#recounting = sources.isChangingSecret ? allPartitions(sources.trees) : []
  }

  /** Calls the listener once, before `servesData` or `readiness` first tells a caller that the running node serves data. */
  beforeServing(listener: () => void): void {
    this.#beforeServing.push(listener)
  }

  /** Whether a supervisor has announced that it will stop the node. That changes nothing but the status. */
  get isAboutToStop(): boolean {
    return this.#sources.clock.monotonic() < this.#aboutToStopUntilMs
  }

  set isAboutToStop(isAnnounced: boolean) {
    this.#aboutToStopUntilMs = isAnnounced
      ? this.#sources.clock.monotonic() + announcedStopMs
      : -Infinity
  }

  noteStopping(): void {
    this.#isStopping = true
  }

  /** Keeps a stopping node running until it has finished a forwarded request. Its client could otherwise not learn the outcome. */
  noteForwarded(work: Promise<unknown>): void {
    const forget = () => this.#forwarded.delete(work)
    this.#forwarded.add(work)
    work.then(forget, forget)
  }

  /** Resolves when the requests that peers have forwarded so far are finished. */
  async drainForwarded(): Promise<void> {
    await Promise.allSettled(this.#forwarded)
  }

  get uptimeMs(): number {
    return this.#sources.clock.monotonic() - this.#startedMs
  }

  get isStopping(): boolean {
    return this.#isStopping
  }

  get isReady(): boolean {
    return this.servesData && !this.#isStopping
  }

  get state(): 'starting' | 'ready' | 'stopping' {
    if (this.#isStopping) return 'stopping'
    return this.isReady && this.#treeChecks().length === 0 ? 'ready' : 'starting'
  }

  /** Whether all checks of `readiness` but `votes`, `trees` and `running` pass. It is cheap enough for every request. */
  get servesData(): boolean {
    this.#noteIfServing()
    return this.#passesDataChecks
  }

  #noteIfServing(): void {
    if (this.#beforeServing.length === 0 || this.#isStopping || !this.#passesDataChecks) return
    for (const listener of this.#beforeServing.splice(0)) listener()
  }

  get #passesDataChecks(): boolean {
    const { cluster, failure } = this.#sources
    const { self } = cluster
    return (
      failure() === null &&
      cluster.id !== null &&
      self !== undefined &&
      self.state !== 'removed' &&
      this.#peerProblem === null
    )
  }

  /** Whether the check `votes` of `readiness` passes. It does in a cluster without consistent buckets. */
  get hasVotes(): boolean {
    return this.#voteChecks().every(({ ok }) => ok)
  }

  /** Why `servesData` is false, or why the check `trees` fails; otherwise empty. */
  get unreadiness(): string {
    this.#noteIfServing()
    const failed = [...this.#dataChecks(), ...this.#treeChecks()].filter(({ ok }) => !ok)
    return failed.map(({ name, detail }) => `${name}: ${detail}`).join('; ')
  }

  readiness(): readonly HealthCheck[] {
    this.#noteIfServing()
    const detail = this.#isStopping ? 'stopping' : 'running'
    return [
      ...this.#dataChecks(),
      ...this.#voteChecks(),
      ...this.#treeChecks(),
      { name: 'running', ok: !this.#isStopping, detail }
    ]
  }

  /** A rolling restart must not stop the next node before this one can vote in its place. */
  #voteChecks(): HealthCheck[] {
    const { ballots, ballotCatchUps } = this.#sources
    if (!ballots.isInUse) return []
    const { abstentions, hasWaited } = ballotCatchUps
    const detail =
      abstentions.length === 0
        ? 'in all partitions'
        : `catching up in ${amount(abstentions.length, 'partition')}`
    return [{ name: 'votes', ok: abstentions.length === 0 || hasWaited, detail }]
  }

  /**
   * A new secret makes a node recount all its rows, and a partition takes no part in repair until then. A rolling restart must
   * wait for that. Other recounts fail no check, because a power cut can cause one on all nodes at once.
   */
  #treeChecks(): HealthCheck[] {
    const { trees } = this.#sources
    this.#recounting = this.#recounting.filter((partition) => !trees.isTrusted(partition))
    if (this.#recounting.length === 0) return []
    const detail = `recounting the rows of ${amount(this.#recounting.length, 'partition')} for the new cluster secret`
    return [{ name: 'trees', ok: false, detail }]
  }

  #dataChecks(): readonly HealthCheck[] {
    const { cluster, peers, failure } = this.#sources
    const { self, others } = cluster
    const up = others.filter(({ id }) => peers.isUp(id)).length
    return [
      { name: 'storage', ok: failure() === null, detail: failure()?.message ?? 'open' },
      {
        name: 'members',
        ok: cluster.id !== null,
        detail:
          cluster.id === null
            ? this.#sources.founding.waitingReason
            : `${cluster.ring.memberIds.length} known`
      },
      {
        name: 'membership',
        ok: self !== undefined && self.state !== 'removed',
        detail: self?.state === 'removed' ? removedNotice : (self?.state ?? 'not announced yet')
      },
      {
        name: 'peers',
        ok: this.#peerProblem === null,
        detail: this.#peerProblem ?? `${up} of ${others.length} up`
      }
    ]
  }

  /** What the node still needs from its peers before it serves data; null if it needs nothing. */
  get #peerProblem(): string | null {
    const { peers, cluster, clock } = this.#sources
    const { awaited, isolationReason } = peers
    const { id, standing, isAbsentee } = cluster
    if (isAbsentee) return absenteeNotice
    if (id !== null && !standing.isWhole) return isolationReason ?? standing.notice
    if (awaited.length > 0) return `waiting for ${awaited.join(', ')}`
    if (isolationReason !== null || id === null || !clock.isGuessed) return isolationReason
    return this.uptimeMs < guessAfterMs || peers.expectsFirstPong
      ? "waiting for the cluster's time"
      : null
  }
}
