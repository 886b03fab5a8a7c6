import { distinct, sumOf } from '../../core/lists.ts'
import { PollTimers } from '../../core/poll-timers.ts'
import type { Span } from '../../core/trace.ts'
import { pause } from '../../core/waiting.ts'
import type { InitiatorStream } from '../../repair/anti-entropy/session-ports.ts'
import { unnamedRegion } from '../../ring/replication.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { restoredNotice } from '../cluster/data-directory.ts'
import type { FullDisk } from '../process/disk-watch.ts'
import type { SeedState } from './discovery.ts'
import { hasOtherSecret } from './handshake.ts'
import { gossip } from './metadata-gossip.ts'
import { type PeerHandler, PeerMesh, type PeerMeshOptions } from './peer-mesh.ts'
import type { RemoteNode } from './remote-node.ts'
import type { ChannelOf, OnOutcome, Outcome, Ping, Request, SendOptions } from './requests.ts'
import { requestTable } from './requests.ts'
import type { RoundTrip, Traffic } from './traffic.ts'

const announceRetryMs = 25

/** The other nodes, as the rest of this node uses them: it sends them requests, and reports what their links and heartbeats show. */
export class Peers {
  readonly traffic: Traffic
  /** Timers that slow down while the links are idle. */
  readonly polls: PollTimers
  readonly #options: PeerMeshOptions
  readonly #cluster: ClusterState
  readonly #mesh: PeerMesh
  readonly #linked: ReadonlyMap<string, RemoteNode>

  constructor(options: PeerMeshOptions, cluster: ClusterState) {
    this.#options = options
    this.#cluster = cluster
    this.#mesh = new PeerMesh(options, cluster)
    this.#linked = this.#mesh.discovery.linked
    this.traffic = this.#mesh.traffic
    this.polls = new PollTimers(options.timers, () => this.isIdle)
  }

  /** Errors: AnnealError if the address cannot be bound. */
  listen(handler: PeerHandler): Promise<void> {
    return this.#mesh.listen(handler)
  }

  /** Starts to dial and to ping the peers. `onBeat` is called once in each heartbeat interval. */
  start(onBeat: () => void): void {
    const { heartbeats, discovery } = this.#mesh
    heartbeats.run(() => {
      onBeat()
      this.#mesh.answerProbes()
      discovery.refresh()
      this.#raiseFeatureLevel()
      if (!heartbeats.isIdle) this.polls.release()
    })
  }

  close(): Promise<void> {
    return this.#mesh.close()
  }

  /**
   * Sends a request, and calls back exactly once, possibly before it returns. Background work for another region gets
   * a round trip on top of `timeoutMs`. The request of a client does not, because `timeoutMs` is its deadline.
   */
  request<Body extends Request>(
    id: string,
    channel: ChannelOf<Body['kind']>,
    body: Body,
    timeoutMs: number,
    onOutcome: OnOutcome<Body['kind']>,
    options?: SendOptions
  ): void {
    // The link decodes a response with the schema of the request's method, which the compiler cannot see.
    const callback = onOutcome as OnOutcome
    const span = options?.trace?.span?.child(`${body.kind} ${id}`, 'client', { 'anneal.peer': id })
    if (span) {
      const sampled = { ...options, trace: undefined, traceparent: span.traceparent }
      return this.request(id, channel, body, timeoutMs, endingSpan(span, callback), sampled)
    }
    const remote = this.#mesh.ifUp(id)
    if (remote === undefined) return callback({ kind: 'noResponse', reason: 'unreachable' })
    const cluster = this.#cluster
    const keepsTimeout = requestTable[body.kind].client || !cluster.isFar(id)
    // A client's request depends on recent heartbeats, which report the peer's hints, clock and round trip. With
    // `replication.n`, any node may hold hints for a read. Other work for another region causes pings only while it
    // waits for a response.
    const isForClients =
      keepsTimeout || options?.isAwaited || cluster.ring.replication.has(unnamedRegion)
    // Outside the circle, the failure detector uses responses instead of pings. Only a listing needs the hints of such a peer.
    const needsPings =
      cluster.isInCircle(id) || body.kind === 'listKeys' || body.kind === 'digestKeys'
    const nowMs = this.#nowMs
    if (!needsPings) remote.unansweredSinceMs ??= nowMs
    if (!remote.hasRequests) remote.quietSinceMs = nowMs
    if (requestTable[body.kind].client || options?.isAwaited) remote.askedForClientMs = nowMs
    this.#mesh.heartbeats.use(isForClients && needsPings ? remote : null)
    const extraMs = keepsTimeout ? 0 : this.roundTripTo(id).boundMs
    const done = 'bucket' in body ? this.#learningOfDrops(id, timeoutMs, callback) : callback
    remote[channel].request(body, timeoutMs + extraMs, done, options)
  }

  /** If the peer refuses an earlier generation of a bucket, this node fetches the new one before it reports the refusal. */
  #learningOfDrops(id: string, timeoutMs: number, callback: OnOutcome): OnOutcome {
    return (outcome) => {
      if (outcome.kind !== 'failure' || outcome.code !== 'bucket_dropped') return callback(outcome)
      this.gossipMetadata(id, timeoutMs, () => callback(outcome))
    }
  }

  /** Like `request`, for callers that await the outcome. Never rejects. */
  ask<Body extends Request>(
    id: string,
    channel: ChannelOf<Body['kind']>,
    body: Body,
    timeoutMs: number,
    options?: SendOptions
  ): Promise<Outcome<Body['kind']>> {
    return new Promise((resolve) => this.request(id, channel, body, timeoutMs, resolve, options))
  }

  /** Begins the call of a session of anti-entropy. Returns null if the peer is down. */
  openSession(id: string): InitiatorStream | null {
    this.#mesh.heartbeats.use(null)
    return this.#mesh.ifUp(id)?.bulk.client?.openSession() ?? null
  }

  /** Gossips with a peer after a ring epoch mismatch. Calls back once, within `timeoutMs`. */
  gossipMetadata(id: string, timeoutMs: number, callback: () => void): void {
    const remote = this.#linked.get(id)
    if (remote === undefined) return callback()
    let isOver = false
    const end = () => {
      if (isOver) return
      isOver = true
      this.#options.timers.clear(timer)
      callback()
    }
    const timer = this.#options.timers.set(end, Math.max(0, timeoutMs))
    gossip(this.#cluster, remote, end)
  }

  /** Like `gossipMetadata`, for callers that await it. After a ring epoch mismatch, both nodes then have the newer ring. */
  mergeMetadata(id: string, timeoutMs: number): Promise<void> {
    return new Promise((done) => this.gossipMetadata(id, timeoutMs, done))
  }

  /** Sends this node's condition to all peers now. Resolves once each has replied or is down. */
  async announceCondition(): Promise<void> {
    const announcements = [...this.#linked].map(async ([id, remote]) => {
      while (this.#mesh.ifUp(id) === remote) {
        const outcome = await new Promise<Outcome>((done) =>
          this.#mesh.heartbeats.ping(remote, done)
        )
        if (outcome.kind === 'pong') return
        // An overloaded link refuses the ping at once, and the peer has learned nothing.
        await pause(this.#options.timers, announceRetryMs)
      }
    })
    await Promise.all(announcements)
  }

  /** Pings a peer now, if it is up. */
  ping(id: string): void {
    const remote = this.ifUp(id)
    if (remote !== undefined) this.#mesh.heartbeats.ping(remote)
  }

  /** Pings all peers shortly, and makes each of them ping back. */
  alertAll(): void {
    this.#mesh.heartbeats.alertAll()
  }

  /** Records a peer's ping. If the peer has begun or ceased to stop, this node pings back, because an older pong may be in transit. */
  receivePing(id: string, { stopping, hints, alert, silent, speed }: Ping): void {
    if (alert) this.#mesh.heartbeats.alerted(id, silent)
    const remote = this.#linked.get(id)
    if (remote === undefined) return
    remote.speed = speed ?? null
    remote.pingReceivedMs = this.#nowMs
    remote.hints.announced(hints, this.#nowMs)
    this.#mesh.noteHints(id)
    if (this.#isStopping(id) !== stopping) this.#mesh.heartbeats.ping(remote)
  }

  /** Notes a client request. Reads need recent heartbeats from the circle within the region. */
  noteClient(): void {
    this.#mesh.heartbeats.useRegion()
  }

  /** Whether no link has been in use recently, and no client has sent a request. */
  get isIdle(): boolean {
    return this.#mesh.heartbeats.isIdle
  }

  /** What the links show of a peer, or undefined if it is down. `Health` judges by it whether the peer is fit for a request. */
  ifUp(id: string): RemoteNode | undefined {
    return this.#mesh.ifUp(id)
  }

  isUp(id: string): boolean {
    return this.#mesh.ifUp(id) !== undefined
  }

  /** Whether the node is this one, or a peer that is up. */
  readonly isRunning = (id: string): boolean => id === this.#options.self.nodeId || this.isUp(id)

  /** Whether the peer is up, and its storage has not failed. After such a failure, a peer refuses writes although its disk has room. */
  hasWorkingStorage(id: string): boolean {
    const pong = this.#mesh.ifUp(id)?.pong
    return pong !== undefined && (pong === null || pong.acceptsWrites || pong.fullDisk !== null)
  }

  /** Whether the peer has answered this node after that monotonic time. It may be down by now. */
  hasHeardAfter(id: string, sinceMs: number): boolean {
    return this.#linked.get(id)?.detector.hasHeardAfter(sinceMs) === true
  }

  /** How long the peer has been up without a break; 0 if it is down. */
  upForMs(id: string): number {
    const remote = this.#mesh.ifUp(id)
    return remote === undefined ? 0 : this.#nowMs - remote.detector.upSinceMs
  }

  /** The state of a peer's disk; null unless the peer's latest heartbeat has said that it is full. */
  fullDisk(id: string): FullDisk | null {
    return this.#linked.get(id)?.pong?.fullDisk ?? null
  }

  #isStopping(id: string): boolean {
    return this.#linked.get(id)?.pong?.stopping === true
  }

  /** Whether the peer refuses some reads until anti-entropy has brought it up to date. */
  isBehind(id: string): boolean {
    return this.#mesh.ifUp(id)?.pong?.behind === true
  }

  /** Whether the peer has recently moved rows, as hints or in anti-entropy. */
  isRepairing(id: string): boolean {
    return this.#mesh.ifUp(id)?.pong?.repairing === true
  }

  get isAnyBehind(): boolean {
    return this.#linked.keys().some((id) => this.isBehind(id))
  }

  /** Whether the peer is linked and at another step of a change of the secret. */
  hasOtherSecret(id: string): boolean {
    return hasOtherSecret(this.#options.keys, this.#linked.get(id)?.small.peer ?? null)
  }

  /**
   * The highest feature level that a node follows. It is 0 for a peer that is down or stopping, because that may return with
   * an older program, and for one that may know of members that this node has not heard of.
   */
  featureLevelMaxOf(id: string): number {
    const { self } = this.#options
    if (id === self.nodeId) return self.featureLevelMax
    const remote = this.#mesh.ifUp(id)
    return remote?.hasGossiped && !this.#isStopping(id)
      ? (remote.small.peer?.featureLevelMax ?? 0)
      : 0
  }

  /** Whether a linked peer has said in its greeting that it has a root token. */
  needsTokens(id: string): boolean {
    return this.#linked.get(id)?.small.peer?.needsTokens === true
  }

  /** A lower bound on the peer's monotonic clock; 0 without a link. */
  clockOf(id: string): number {
    return this.#linked.get(id)?.clock.at(this.#nowMs) ?? 0
  }

  /** Whether this process has just been paused. See `PauseDetector`. */
  get wasPaused(): boolean {
    return this.#mesh.heartbeats.pauses.wasPaused(this.#nowMs)
  }

  wasPausedSince(sinceMs: number): boolean {
    return this.#mesh.heartbeats.pauses.wasPaused(this.#nowMs, sinceMs)
  }

  /** What the peers that are up have reported about their hints for the target. */
  hintsFor(target: string): Ping['hints'] {
    const all = [...this.#linked.keys()].flatMap((id) => this.#mesh.ifUp(id)?.pong?.hints ?? [])
    return all.filter((hints) => hints.target === target)
  }

  /** The peers that are up and have reported hints for the target in this partition. */
  reportedHintHolders(target: string, partition: number): string[] {
    return [...this.#mesh.reportingHints].filter(
      (id) => this.#mesh.ifUp(id)?.hints.names(target, partition) === true
    )
  }

  /** Like `reportedHintHolders`, with the fallbacks that are up and have not reported recently. Other peers get no new hints. */
  hintHolders(target: string, partition: number): string[] {
    const { ring } = this.#cluster
    const recentMs = this.#nowMs - this.#mesh.silenceMs
    const listed = ring.isLarge ? ring.preferenceList(partition) : [...this.#linked.keys()]
    const replicas = ring.replicas(partition)
    const unknown = listed.filter(
      (id) => !replicas.includes(id) && this.#mesh.ifUp(id)?.hints.isKnown(recentMs) === false
    )
    return distinct([...this.reportedHintHolders(target, partition), ...unknown])
  }

  /** Whether `hintHolders` may name a peer for any replica and partition. */
  get mayHaveHintHolders(): boolean {
    const recentMs = this.#nowMs - this.#mesh.silenceMs
    const isUnknown = (id: string) => this.#mesh.ifUp(id)?.hints.isKnown(recentMs) === false
    return this.#mesh.reportingHints.size > 0 || this.#linked.keys().some(isUnknown)
  }

  /** Whether the peer, which may be down now, reported no hints in the partition under this ring, after all `others` had come up. */
  hadNoHints(id: string, partition: number, others: readonly string[]): boolean {
    const remote = this.#mesh.discovery.dialed.get(this.#cluster.member(id)?.peer ?? '')
    const sinceMs = this.#nowMs - Math.min(...others.map((one) => this.upForMs(one)))
    return (
      remote?.pongEpoch === this.#cluster.ring.epoch && remote.hints.hadNone(partition, sinceMs)
    )
  }

  roundTripTo(id: string): RoundTrip {
    return this.traffic.with(id).roundTrip
  }

  /** Whether a small request to the peer can share its message with earlier ones. */
  hasOpenBatch(id: string): boolean {
    return this.#linked.get(id)?.small.client?.hasOpenBatch === true
  }

  /** The members that a starting node waits for. See `StartupWait`. */
  get awaited(): readonly string[] {
    return this.#mesh.startup.awaited
  }

  /** Whether a member has accepted a connection, but has yet to answer its first ping. */
  get expectsFirstPong(): boolean {
    return this.#cluster.others.some(({ peer }) => {
      const remote = this.#mesh.discovery.dialed.get(peer)
      return remote?.small.isReady === true && remote.pong === null
    })
  }

  /** What this empty node knows of its seeds. */
  get seeds(): readonly SeedState[] {
    return this.#options.seeds.map((seed) => this.#mesh.discovery.stateOfSeed(seed, this.isRunning))
  }

  /** The dialed addresses whose last handshake was refused, except those of other clusters. */
  get refusals(): readonly { readonly address: string; readonly detail: string }[] {
    return [...this.#mesh.discovery.dialed].flatMap(([address, { small, bulk }]) => {
      const detail = small.refusal ?? bulk.refusal
      return detail === null ? [] : [{ address, detail }]
    })
  }

  /** The recent refusals between this node and nodes of other clusters. */
  get foreignRefusals(): readonly string[] {
    return this.#mesh.refusals.foreign().map(({ detail }) => detail)
  }

  /** Why the other nodes do not use this member although they may be running; null if no reason is known. */
  get isolationReason(): string | null {
    const cluster = this.#cluster
    if (cluster.isMisplaced) return cluster.misplacedNotice
    if (this.#linked.size > 0 || cluster.others.length === 0) return null
    const reachesPeer = this.#mesh.discovery.links.some(({ isReady }) => isReady)
    if (this.#options.directory.isUnconfirmed && reachesPeer) return restoredNotice
    return this.refusals[0]?.detail ?? null
  }

  /** The number of requests that wait for a response. */
  get inFlight(): number {
    return sumOf(this.#mesh.discovery.links, (link) => link.inFlight)
  }

  /** Raises the cluster's feature level to the highest that all nodes follow. */
  #raiseFeatureLevel(): void {
    const cluster = this.#cluster
    const own = this.#options.self.featureLevelMax
    if (own <= cluster.featureLevel || cluster.id === null) return
    const level = Math.min(own, ...cluster.others.map(({ id }) => this.featureLevelMaxOf(id)))
    if (level > cluster.featureLevel) cluster.featureLevels.put('', level)
  }

  get #nowMs(): number {
    return this.#options.clock.monotonic()
  }
}

function endingSpan(span: Span, callback: OnOutcome): OnOutcome {
  return (outcome) => {
    if (outcome.kind === 'noResponse') span.end(outcome.reason)
    else span.end(outcome.kind === 'failure' ? outcome.code : null)
    callback(outcome)
  }
}
