import { assert } from '../../core/assert.ts'
import { equalBytes } from '../../core/bytes.ts'
import { PollTimers } from '../../core/poll-timers.ts'
import type * as ports from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import { Tick } from '../../core/tick.ts'
import type { Span } from '../../core/trace.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { Member } from '../cluster/cluster-metadata.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { type DataDirectory, restoredNotice } from '../cluster/data-directory.ts'
import type { FullDisk } from '../process/disk-watch.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import type { NodeCondition, Ping, Pong, Request } from './codec/frames.ts'
import type { Greeting } from './codec/handshake-codec.ts'
import type { ChannelOf } from './codec/request-table.ts'
import { Discovery, refusedNow, type SeedState } from './discovery.ts'
import { wrongAddressReason } from './foreign-cluster.ts'
import type { PeerRoute } from './frame-sender.ts'
import type { AcceptorHandshakeOptions, AgreedPeer, SelfDescription } from './handshake.ts'
import { hasOtherSecret } from './handshake-digests.ts'
import { Heartbeats } from './heartbeats.ts'
import { gossip } from './metadata-gossip.ts'
import { PeerAcceptor, type PeerAcceptorOptions, type RequestHandler } from './peer-acceptor.ts'
import type { Outcome, SendOptions } from './peer-link.ts'
import { RefusalLog } from './refusal-log.ts'
import type { RemoteNode } from './remote-node.ts'
import type { RoundTrip } from './round-trip.ts'
import { Traffic } from './traffic.ts'

interface PeersOptions {
  readonly self: SelfDescription
  readonly directory: DataDirectory
  readonly listenAddress: string
  readonly seeds: readonly string[]
  readonly heartbeatMs: number
  /** Whether messages to other regions are compressed. */
  readonly compression: boolean
  readonly transport: ports.Transport
  readonly memory: RequestMemory
  readonly clock: ports.Clock
  readonly timers: ports.Timers
  /** The links schedule their messages with these timers, which may wait for the reads of a tick. */
  readonly linkTimers: ports.Timers
  readonly random: ports.RandomSource
  readonly log: ports.Log
  readonly keys: ClusterKeys
}

/** The local node, as the links see it. */
export interface PeerHandler {
  readonly handle: RequestHandler
  readonly onUp: (id: string) => void
  readonly onPong: (id: string, pong: Pong, askedMs: number) => void
  readonly condition: () => NodeCondition
}

/** A peer is down after this many heartbeat intervals of silence. */
const silentHeartbeats = 3.5
/** A link in use is pinged in every interval, so a peer that is silent for this many has missed a ping. */
const unresponsiveHeartbeats = 1.75
const unresponsiveMsMin = 1000
/** How long a starting node waits for the other members. */
const awaitedMsMax = 30_000
const announceRetryMs = 25
const clientRequests: ReadonlySet<Request['kind']> = new Set([
  'read',
  'coordinate',
  'propose',
  'listKeys'
])

/** The other nodes: sends them requests, accepts theirs, and reports their state. */
export class Peers {
  readonly tick: Tick
  readonly traffic = new Traffic()
  /** Timers that slow down while the links are idle. */
  readonly polls: PollTimers
  readonly #options: PeersOptions
  readonly #cluster: ClusterState
  readonly #handshake: AcceptorHandshakeOptions
  readonly #refusals: RefusalLog
  readonly #discovery: Discovery
  readonly #linked: ReadonlyMap<string, RemoteNode>
  readonly #heartbeats: Heartbeats
  readonly #accepted = new Set<PeerAcceptor>()
  readonly #silenceMs: number
  /** Null once the start is over. */
  #awaitUntilMs: number | null
  #wasEmpty: boolean
  #handler: PeerHandler | null = null
  #listener: ports.Listener | null = null

  constructor(options: PeersOptions, cluster: ClusterState) {
    this.#options = options
    this.tick = new Tick(options.clock, options.timers)
    this.#cluster = cluster
    this.#silenceMs = options.heartbeatMs * silentHeartbeats
    this.#awaitUntilMs = this.#nowMs + awaitedMsMax
    this.#wasEmpty = cluster.id === null
    this.#refusals = new RefusalLog(options.log, options.clock)
    this.#handshake = this.#handshakeOptions()
    const { directory, seeds, heartbeatMs, transport, clock, timers, random, log } = options
    const silenceMs = this.#silenceMs
    this.#discovery = new Discovery({
      cluster,
      directory,
      seeds,
      silenceMs,
      transport,
      clock,
      timers: options.linkTimers,
      random,
      log,
      handshake: this.#handshake,
      refusals: this.#refusals,
      routeTo: (peer) => this.#routeTo(peer),
      epoch: () => cluster.ring.epoch,
      hasDialedIn: (id) => [...this.#accepted].some(({ peer }) => peer?.nodeId === id),
      onLinked: (id, remote) => this.#onLinked(id, remote)
    })
    this.#linked = this.#discovery.linked
    const condition = () => {
      assert(this.#handler !== null, 'a node listens before it dials')
      return this.#handler.condition()
    }
    const roundTripMsTo = (id: string) => this.roundTripTo(id).smoothedMs
    this.#heartbeats = new Heartbeats({
      cluster,
      heartbeatMs,
      silenceMs,
      clock,
      timers,
      random,
      linked: this.#linked,
      condition,
      onPong: (...answer) => this.#handler?.onPong(...answer),
      roundTripMsTo
    })
    this.polls = new PollTimers(options.timers, () => this.#heartbeats.isIdle)
    cluster.onChange(() => this.#onClusterChange())
  }

  /** Errors: AnnealError if the address cannot be bound. */
  async listen(handler: PeerHandler): Promise<void> {
    this.#handler = handler
    const { transport, listenAddress, linkTimers } = this.#options
    const options: PeerAcceptorOptions = {
      handshake: this.#handshake,
      timers: linkTimers,
      memory: this.#options.memory,
      handle: (request, origin, respond) => {
        if (request.kind === 'read' || request.kind === 'replicate') this.noteClient()
        handler.handle(request, origin, respond)
      },
      routeTo: (peer) => this.#routeTo(peer),
      epoch: () => this.#cluster.ring.epoch,
      onReady: (acceptor, peer) => {
        this.#accepted.add(acceptor)
        this.#discovery.dialBack(peer, acceptor.connection.channel)
      },
      onGone: (acceptor) => {
        this.#accepted.delete(acceptor)
        if (acceptor.connection.channel !== 'small') return
        this.#linked.get(acceptor.peer?.nodeId ?? '')?.hints.lostAnnouncements()
      },
      onRefused: (remote, code, detail) => this.#refusals.refused(remote, code, detail, 'incoming')
    }
    const accept: ports.Acceptor = (connection) => new PeerAcceptor(connection, options)
    this.#listener = await transport.listen(listenAddress, accept)
  }

  start(): void {
    this.#heartbeats.run(() => {
      this.#discovery.refresh()
      if (!this.#heartbeats.isIdle) this.polls.release()
    })
  }

  /** Notes a client request. Reads need recent heartbeats from the whole region. */
  noteClient(): void {
    this.#heartbeats.useRegion()
  }

  async close(): Promise<void> {
    this.#heartbeats.stop()
    this.#discovery.close()
    await this.#listener?.close()
  }

  /** A request to another region gets a round trip on top of `timeoutMs`, unless that is a client's deadline. */
  request<Body extends Request>(
    id: string,
    channel: ChannelOf<Body['kind']>,
    body: Body,
    timeoutMs: number,
    callback: (outcome: Outcome) => void,
    options?: SendOptions
  ): void {
    const span = options?.trace?.span?.child(`${body.kind} ${id}`, 'client', { 'anneal.peer': id })
    if (span) {
      const sampled = { ...options, trace: undefined, traceparent: span.traceparent }
      return this.request(id, channel, body, timeoutMs, endingSpan(span, callback), sampled)
    }
    const remote = this.#ifUp(id)
    if (remote === undefined) return callback({ kind: 'noResponse', reason: 'unreachable' })
    const cluster = this.#cluster
    const isPlain = clientRequests.has(body.kind) || !cluster.isFar(id)
    // Clients need recent word of the peer's hints, clock and round trip. With `n`, any node may hold hints for a read.
    // Background work for another region causes pings only while it waits for a response.
    const isForClients = isPlain || options?.isAwaited || 'n' in cluster.ring.replication
    this.#heartbeats.use(isForClients ? remote : null)
    const extraMs = isPlain ? 0 : this.roundTripTo(id).boundMs
    const done = 'bucket' in body ? this.#learningOfDrops(id, timeoutMs, callback) : callback
    remote[channel].request(body, timeoutMs + extraMs, done, options)
  }

  /** If the peer refuses an earlier generation of a bucket, this node fetches the new one before it reports the refusal. */
  #learningOfDrops(id: string, timeoutMs: number, callback: (outcome: Outcome) => void) {
    return (outcome: Outcome) => {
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
  ): Promise<Outcome> {
    return new Promise((resolve) => this.request(id, channel, body, timeoutMs, resolve, options))
  }

  roundTripTo(id: string): RoundTrip {
    return this.traffic.with(id).roundTrip
  }

  /** Whether a small request to the peer would share its message with earlier ones. */
  hasOpenBatch(id: string): boolean {
    return this.#linked.get(id)?.small.hasOpenBatch === true
  }

  /** The number of small requests that wait for the peer's response. */
  backlogOf(id: string): number {
    return this.#linked.get(id)?.small.inFlight ?? 0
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

  /** Sends this node's condition to all peers now. Resolves once each has replied or is down. */
  async announceCondition(): Promise<void> {
    const announcements = [...this.#linked].map(async ([id, remote]) => {
      while (this.#ifUp(id) === remote) {
        const outcome = await new Promise<Outcome>((done) => this.#heartbeats.ping(remote, done))
        if (outcome.kind === 'pong') return
        // An overloaded link refuses the ping at once, and the peer has learned nothing.
        await new Promise<void>((resume) => this.#options.timers.set(resume, announceRetryMs))
      }
    })
    await Promise.all(announcements)
  }

  /** Pings all peers in a moment, and makes them ping theirs. */
  alertAll(): void {
    this.#heartbeats.alertAll()
  }

  /** Records a peer's ping. Pings back on a change, since an older pong may still be in transit. */
  receivePing(id: string, { stopping, hints, alert }: Ping): void {
    if (alert) this.#heartbeats.useAll()
    const remote = this.#linked.get(id)
    if (remote === undefined) return
    remote.hints.announced(hints, this.#nowMs)
    if (this.isStopping(id) !== stopping) this.#heartbeats.ping(remote)
  }

  isUp(id: string): boolean {
    return this.#ifUp(id) !== undefined
  }

  /** Whether the peer is up and has missed no ping. A request that cannot be repeated elsewhere goes only to such a peer. */
  isResponsive(id: string): boolean {
    const listenedMs = Math.min(this.#nowMs, this.#heartbeats.pauses.dueMs)
    const patienceMs = Math.max(
      this.#options.heartbeatMs * unresponsiveHeartbeats,
      unresponsiveMsMin
    )
    return this.#ifUp(id)?.detector.hasHeardAfter(listenedMs - patienceMs) === true
  }

  /** How long the peer has been up without a break; 0 if it is down. */
  upForMs(id: string): number {
    const remote = this.#ifUp(id)
    return remote === undefined ? 0 : this.#nowMs - remote.detector.upSinceMs
  }

  /** Whether the peer is up and accepts writes of this kind. */
  accepts(id: string, kind: WriteKind): boolean {
    const remote = this.#ifUp(id)
    if (remote === undefined) return false
    if (remote.pong === null || remote.pong.acceptsWrites) return true
    // A replica that has no room for a move still acknowledges the versions that it holds.
    return kind !== 'value' && remote.pong.fullDisk?.acceptsDeletes === true
  }

  fullDisk(id: string): FullDisk | null {
    return this.#linked.get(id)?.pong?.fullDisk ?? null
  }

  isStopping(id: string): boolean {
    return this.#linked.get(id)?.pong?.stopping === true
  }

  /** Whether the peer refuses some reads until anti-entropy has brought it up to date. */
  isBehind(id: string): boolean {
    return this.#ifUp(id)?.pong?.behind === true
  }

  get isAnyBehind(): boolean {
    return [...this.#linked.keys()].some((id) => this.isBehind(id))
  }

  /** Whether the peer is linked and at another step of a change of the secret. */
  hasOtherSecret(id: string): boolean {
    return hasOtherSecret(this.#options.keys, this.#linked.get(id)?.small.peer ?? null)
  }

  /** A lower bound on the peer's monotonic clock; 0 without a link. */
  clockOf(id: string): number {
    return this.#linked.get(id)?.clock.at(this.#nowMs) ?? 0
  }

  /** Whether this process has just been paused. See `PauseDetector`. */
  get wasPaused(): boolean {
    return this.#heartbeats.pauses.wasPaused(this.#nowMs)
  }

  wasPausedSince(sinceMs: number): boolean {
    return this.#heartbeats.pauses.wasPaused(this.#nowMs, sinceMs)
  }

  /** The number of hints for the target on the peers that are up. */
  hintsFor(target: string): number {
    const all = [...this.#linked.keys()].flatMap((id) => this.#ifUp(id)?.pong?.hints ?? [])
    return all.reduce((sum, hints) => sum + (hints.target === target ? hints.count : 0), 0)
  }

  /** False if `hintHolders` is empty for every target. */
  get hasHintHolders(): boolean {
    const sinceMs = this.#nowMs - this.#silenceMs
    for (const { hints } of this.#linked.values()) if (!hints.areNone(sinceMs)) return true
    return false
  }

  /** The peers that are up and may hold hints for the target in this partition. For `replicas`, an old report will do. */
  hintHolders(
    target: string,
    partition: number,
    replicas: readonly string[] = []
  ): readonly string[] {
    const recentMs = this.#nowMs - this.#silenceMs
    return [...this.#linked].flatMap(([id, { hints }]) => {
      const sinceMs = replicas.includes(id) ? Number.NEGATIVE_INFINITY : recentMs
      return id !== target && hints.mayBeFor(target, partition, sinceMs) && this.isUp(id)
        ? [id]
        : []
    })
  }

  /**
   * The members that a starting node waits for: not yet linked in both directions, and not known
   * to be unreachable. Once empty, it stays empty.
   *
   * A node that has missed a drop would serve the dropped keys. So a node that has just
   * entered the cluster waits until it has fetched the table, and any other node waits beyond the
   * time limit while a member is up from which it could fetch it.
   */
  get awaited(): readonly string[] {
    if (this.#awaitUntilMs === null) return []
    const { table, standing, others, id: clusterId } = this.#cluster
    const lacksTable = clusterId !== null && !table.hasCaughtUp
    const isOverdue = this.#nowMs >= this.#awaitUntilMs
    const awaited = others.filter((member) => {
      // A node that has lost records waits by its standing, which an operator can overrule.
      if (table.isCleared && standing.isWhole) return true
      return isOverdue ? lacksTable && this.isUp(member.id) : this.#isConnecting(member)
    })
    if (awaited.length === 0 && clusterId !== null) this.#awaitUntilMs = null
    return awaited.map(({ id }) => id)
  }

  #isConnecting({ id, peer }: Member): boolean {
    const { dialed } = this.#discovery
    // A seed may still tell this node that the member has moved.
    const isDialing = dialed.values().some(({ isReady, hasFailed }) => !isReady && !hasFailed)
    const isUnreachable = peer === '' || dialed.get(peer)?.hasFailed === true
    const isGone = !this.isUp(id) && !isDialing && isUnreachable
    const isReplaced =
      peer === this.#cluster.self?.peer || (this.#discovery.nodeAt(peer) ?? id) !== id
    return !this.#isFullyLinked(id) && !isGone && !isReplaced
  }

  /** Whether a member has accepted a connection, but has yet to answer its first ping. */
  get expectsFirstPong(): boolean {
    return this.#cluster.others.some(({ peer }) => {
      const remote = this.#discovery.dialed.get(peer)
      return remote?.small.isReady === true && remote.pong === null
    })
  }

  /** What this empty node knows of its seeds. */
  get seeds(): readonly SeedState[] {
    const isUp = (id: string) => this.isUp(id)
    return this.#options.seeds.map((seed) => this.#discovery.stateOfSeed(seed, isUp))
  }

  /** The dialed addresses whose last handshake was refused, except those of other clusters. */
  get refusals(): readonly { readonly address: string; readonly detail: string }[] {
    return [...this.#discovery.dialed].flatMap(([address, { small, bulk }]) => {
      const detail = small.refusal ?? bulk.refusal
      return detail === null ? [] : [{ address, detail }]
    })
  }

  /** The recent refusals between this node and nodes of other clusters. */
  get foreignRefusals(): readonly string[] {
    return this.#refusals.foreign().map(({ detail }) => detail)
  }

  /** Why the other nodes do not use this member although they may be running, or null. */
  get isolationReason(): string | null {
    const cluster = this.#cluster
    if (cluster.isMisplaced) return cluster.misplacedNotice
    if (this.#linked.size > 0 || cluster.others.length === 0) return null
    const reachesPeer = this.#discovery.links.some(({ isReady }) => isReady)
    if (this.#options.directory.isUnconfirmed && reachesPeer) return restoredNotice
    return this.refusals[0]?.detail ?? null
  }

  /** The number of requests that wait for a response. */
  get inFlight(): number {
    return this.#discovery.links.reduce((sum, link) => sum + link.inFlight, 0)
  }

  get #nowMs(): number {
    return this.#options.clock.monotonic()
  }

  #ifUp(id: string): RemoteNode | undefined {
    const remote = this.#linked.get(id)
    // While our own heartbeat is overdue, the peer's messages may be waiting unread.
    const listenedMs = Math.min(this.tick.startMs, this.#heartbeats.pauses.dueMs)
    return remote?.isReady && remote.detector.isUp(listenedMs) ? remote : undefined
  }

  /** Requires gossip too: this node may have missed the drop of a bucket. */
  #isFullyLinked(id: string): boolean {
    const incoming = [...this.#accepted].filter(({ peer }) => peer?.nodeId === id)
    const channels = new Set(incoming.map(({ connection }) => connection.channel))
    return this.#ifUp(id)?.hasGossiped === true && channels.has('small') && channels.has('bulk')
  }

  #routeTo({ peer: { nodeId } }: AgreedPeer): PeerRoute {
    return {
      traffic: this.traffic.with(nodeId),
      compresses: () => this.#options.compression && this.#cluster.isFar(nodeId)
    }
  }

  #handshakeOptions(): AcceptorHandshakeOptions {
    const cluster = this.#cluster
    const { seeds, self, keys, random, clock } = this.#options
    return {
      self,
      keys,
      random,
      clock,
      cluster: {
        get id() {
          return cluster.id
        },
        get isMisplaced() {
          return cluster.isMisplaced
        },
        seeds: () => seeds.filter((seed) => !this.#discovery.isOwnAddress(seed)),
        knowsAddress: (address) =>
          [self.peerAddress, ...seeds, ...cluster.others.map(({ peer }) => peer)].includes(address),
        record: (id) => cluster.metadata.members.get(id)
      },
      isTaken: (id, process) => !equalBytes(this.#ifUp(id)?.small.peer?.process ?? process, process)
    }
  }

  #onLinked(id: string, remote: RemoteNode): void {
    this.#heartbeats.ping(remote)
    gossip(this.#cluster, remote, () => {
      this.#discovery.refresh()
      if (this.#cluster.id !== null) this.#handler?.onUp(id)
    })
  }

  #onClusterChange(): void {
    const isRefused = (peer: Greeting) =>
      this.#cluster.isForeign(peer.clusterId) ||
      wrongAddressReason(this.#handshake.cluster, peer) !== null
    this.#discovery.dropRefused(isRefused)
    for (const { peer, connection } of this.#accepted) {
      if (peer !== null && isRefused(peer)) connection.close(refusedNow)
    }
    this.#discovery.refresh()
    if (this.#wasEmpty && this.#cluster.id !== null) return this.#onEnteredCluster()
    for (const remote of this.#linked.values()) gossip(this.#cluster, remote)
  }

  /** The node starts over as a member. It must hear from each peer again before it is ready. */
  #onEnteredCluster(): void {
    this.#wasEmpty = false
    this.#awaitUntilMs = this.#nowMs + awaitedMsMax
    for (const [id, remote] of this.#linked) {
      remote.hasGossiped = false
      this.#onLinked(id, remote)
    }
  }
}

function endingSpan(span: Span, callback: (outcome: Outcome) => void) {
  return (outcome: Outcome) => {
    if (outcome.kind === 'noResponse') span.end(outcome.reason)
    else span.end(outcome.kind === 'failure' ? outcome.code : null)
    callback(outcome)
  }
}
