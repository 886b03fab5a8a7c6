import { PollTimers } from '../../core/poll-timers.ts'
import { Tick } from '../../core/tick.ts'
import type { Span } from '../../core/trace.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Ping, Request } from './codec/frames.ts'
import type { ChannelOf } from './codec/request-table.ts'
import { gossip } from './metadata-gossip.ts'
import type { Outcome, SendOptions } from './peer-link.ts'
import { type PeerHandler, PeerMesh, type PeerMeshOptions } from './peer-mesh.ts'
import { PeerStates } from './peer-states.ts'

const announceRetryMs = 25
const clientRequests: ReadonlySet<Request['kind']> = new Set([
  'read',
  'coordinate',
  'propose',
  'listKeys'
])

/** The other nodes, as the rest of this node uses them. It adds the sending of requests to the queries of `PeerStates`. */
export class Peers extends PeerStates {
  readonly tick: Tick
  /** Timers that slow down while the links are idle. */
  readonly polls: PollTimers

  constructor(options: PeerMeshOptions, cluster: ClusterState) {
    super(options, cluster, new PeerMesh(options, cluster))
    this.tick = new Tick(options.clock, options.timers)
    this.polls = new PollTimers(options.timers, () => this.mesh.heartbeats.isIdle)
  }

  /** Errors: AnnealError if the address cannot be bound. */
  listen(handler: PeerHandler): Promise<void> {
    return this.mesh.listen(handler)
  }

  start(): void {
    this.mesh.start(() => {
      if (!this.mesh.heartbeats.isIdle) this.polls.release()
    })
  }

  close(): Promise<void> {
    return this.mesh.close()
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
    callback: (outcome: Outcome) => void,
    options?: SendOptions
  ): void {
    const span = options?.trace?.span?.child(`${body.kind} ${id}`, 'client', { 'anneal.peer': id })
    if (span) {
      const sampled = { ...options, trace: undefined, traceparent: span.traceparent }
      return this.request(id, channel, body, timeoutMs, endingSpan(span, callback), sampled)
    }
    const remote = this.mesh.ifUp(id)
    if (remote === undefined) return callback({ kind: 'noResponse', reason: 'unreachable' })
    const { cluster } = this
    const keepsTimeout = clientRequests.has(body.kind) || !cluster.isFar(id)
    // A client's request depends on recent heartbeats, which report the peer's hints, clock and round trip. With
    // `replication.n`, any node may hold hints for a read. Other work for another region causes pings only while it
    // waits for a response.
    const isForClients = keepsTimeout || options?.isAwaited || 'n' in cluster.ring.replication
    this.mesh.heartbeats.use(isForClients ? remote : null)
    const extraMs = keepsTimeout ? 0 : this.roundTripTo(id).boundMs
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

  /** Gossips with a peer after a ring epoch mismatch. Calls back once, within `timeoutMs`. */
  gossipMetadata(id: string, timeoutMs: number, callback: () => void): void {
    const remote = this.mesh.discovery.linked.get(id)
    if (remote === undefined) return callback()
    let isOver = false
    const end = () => {
      if (isOver) return
      isOver = true
      this.options.timers.clear(timer)
      callback()
    }
    const timer = this.options.timers.set(end, Math.max(0, timeoutMs))
    gossip(this.cluster, remote, end)
  }

  /** Sends this node's condition to all peers now. Resolves once each has replied or is down. */
  async announceCondition(): Promise<void> {
    const announcements = [...this.mesh.discovery.linked].map(async ([id, remote]) => {
      while (this.mesh.ifUp(id) === remote) {
        const outcome = await new Promise<Outcome>((done) =>
          this.mesh.heartbeats.ping(remote, done)
        )
        if (outcome.kind === 'pong') return
        // An overloaded link refuses the ping at once, and the peer has learned nothing.
        await new Promise<void>((resume) => this.options.timers.set(resume, announceRetryMs))
      }
    })
    await Promise.all(announcements)
  }

  /** Pings all peers shortly, and makes each of them ping all its peers. */
  alertAll(): void {
    this.mesh.heartbeats.alertAll()
  }

  /** Records a peer's ping. If the peer has begun or ceased to stop, this node pings back, because an older pong may be in transit. */
  receivePing(id: string, { stopping, hints, alert }: Ping): void {
    if (alert) this.mesh.heartbeats.useAll()
    const remote = this.mesh.discovery.linked.get(id)
    if (remote === undefined) return
    remote.hints.announced(hints, this.options.clock.monotonic())
    if (this.isStopping(id) !== stopping) this.mesh.heartbeats.ping(remote)
  }

  /** Notes a client request. Reads need recent heartbeats from the whole region. */
  noteClient(): void {
    this.mesh.heartbeats.useRegion()
  }
}

function endingSpan(span: Span, callback: (outcome: Outcome) => void) {
  return (outcome: Outcome) => {
    if (outcome.kind === 'noResponse') span.end(outcome.reason)
    else span.end(outcome.kind === 'failure' ? outcome.code : null)
    callback(outcome)
  }
}
