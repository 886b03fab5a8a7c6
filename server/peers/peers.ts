import { equalBytes } from '../../core/bytes.ts'
import type {
  Channel,
  Clock,
  Listener,
  Log,
  RandomSource,
  TimerHandle,
  Timers,
  Transport
} from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { FailureDetector } from './failure-detector.ts'
import { identityOf, type OwnCluster } from './foreign-cluster.ts'
import { FoundNodes } from './found-nodes.ts'
import type { RefusalCode, SelfDescription } from './handshake.ts'
import { digestsFor } from './metadata-for-peer.ts'
import { MetadataGossip } from './metadata-gossip.ts'
import { StallDetector } from './pause-detector.ts'
import { PeerAcceptor, type RequestHandler } from './peer-acceptor.ts'
import { PeerClock } from './peer-clock.ts'
import { type Outcome, PeerLink } from './peer-link.ts'
import type { PeerRequests } from './peer-requests.ts'
import { versionOfRelease02 } from './protocol-versions.ts'
import { RefusalLog } from './refusal-log.ts'
import { PeerLinks } from './remote-node.ts'
import type { FullDisk, NodeCondition, Request } from './wire/frames.ts'
import type { Greeting } from './wire/handshake-codec.ts'

export interface PeersOptions {
  readonly self: SelfDescription
  readonly listenAddress: string
  readonly seeds: readonly string[]
  readonly heartbeatMs: number
  readonly transport: Transport
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly log: Log
  readonly keys: ClusterKeys
}

/** The node behind the links. */
export interface PeerHandler {
  readonly handle: RequestHandler
  /** The node can be asked from now on. */
  readonly onUp: (id: string) => void
  /** Of this node; told to the others with every heartbeat. */
  readonly condition: () => NodeCondition
}

/** Heartbeats without which a node counts as down. */
const silentHeartbeats = 3.5
/** Longer than a node takes to start, and to give up on one that does not answer. */
const awaitedMsMax = 30_000
const ownNoncesMax = 256

/**
 * The links to all other nodes: dials seeds and members, listens for them, exchanges heartbeats and cluster documents,
 * and forms this node's opinion of who is up.
 */
export class Peers implements PeerRequests {
  readonly #options: PeersOptions
  readonly #cluster: ClusterState
  readonly #ownCluster: OwnCluster
  readonly #detector: FailureDetector
  readonly #refusals: RefusalLog
  readonly #documents: MetadataGossip
  /** By address: seeds are known by nothing else. */
  readonly #dialed = new Map<string, PeerLinks>()
  /** By node id, once a link is ready. */
  readonly #ready = new Map<string, PeerLinks>()
  /** Of the peer protocol, by node: those that spoke an older one when they were last reached, be they down by now. */
  readonly #olderVersions = new Map<string, number>()
  /** Connections that peers have opened to this node. */
  readonly #accepted = new Set<PeerAcceptor>()
  readonly #ownNonces: Uint8Array[] = []
  /** May be this node itself. */
  readonly #foundNodes: FoundNodes
  #handler: PeerHandler | null = null
  #listener: Listener | null = null
  #heartbeat: TimerHandle | null = null
  readonly #stalls = new StallDetector()
  #closed = false
  #hasSettled = false
  readonly #startedMs: number

  constructor(options: PeersOptions, cluster: ClusterState) {
    this.#options = options
    this.#cluster = cluster
    this.#ownCluster = {
      get identity() {
        return cluster.identity
      },
      member: (id) => cluster.member(id),
      seesAllMembers: () => cluster.others.every(({ id }) => this.isUp(id))
    }
    this.#detector = new FailureDetector({ silenceMs: options.heartbeatMs * silentHeartbeats })
    this.#refusals = new RefusalLog(options.log, options.clock)
    this.#documents = new MetadataGossip(cluster, options.timers)
    this.#foundNodes = new FoundNodes(options.clock)
    this.#startedMs = options.clock.monotonic()
  }

  /** Errors: AnnealError where the address cannot be listened on. */
  async listen(handler: PeerHandler): Promise<string> {
    this.#handler = handler
    const { handle } = handler
    const { transport, listenAddress, clock, timers, self, keys, random } = this.#options
    const acceptorOptions = {
      handshake: {
        self,
        cluster: this.#ownCluster,
        keys,
        random,
        clock,
        isOwnNonce: (nonce: Uint8Array) => this.#isOwnNonce(nonce),
        isTaken: (id: string, process: Uint8Array) => this.#isTaken(id, process)
      },
      timers,
      handle,
      epoch: () => this.#cluster.ring.epoch,
      onReady: (acceptor: PeerAcceptor, peer: Greeting) => this.#cameToUs(acceptor, peer),
      onGone: (acceptor: PeerAcceptor) => this.#accepted.delete(acceptor),
      onRefused: (remote: string, code: RefusalCode, detail: string) =>
        code !== 'itself' && this.#refusals.refused(remote, code, detail)
    }
    this.#listener = await transport.listen(
      listenAddress,
      (connection) => new PeerAcceptor(connection, acceptorOptions)
    )
    return this.#listener.address
  }

  /** Begins to dial, once the node can answer for itself. */
  start(): void {
    this.clusterChanged()
    this.#beat()
  }

  isUp(id: string): boolean {
    const isReady = this.#ready.get(id)?.isReady === true
    return isReady && this.#detector.isUp(id, this.#listenedMs)
  }

  upForMs(id: string): number {
    const vote = this.#detector.votes(this.#listenedMs).get(id)
    return vote?.up === true ? this.#options.clock.monotonic() - vote.sinceMs : 0
  }

  accepts(id: string, kind: WriteKind): boolean {
    if (!this.isUp(id)) return false
    const condition = this.#ready.get(id)?.condition
    if (condition?.acceptsWrites === true) return true
    return kind === 'delete' && condition?.fullDisk?.acceptsDeletes === true
  }

  fullDisk(id: string): FullDisk | null {
    return this.#ready.get(id)?.condition.fullDisk ?? null
  }

  isStopping(id: string): boolean {
    return this.#ready.get(id)?.condition.stopping === true
  }

  versionOf(id: string): number {
    return this.#ready.get(id)?.small.version ?? 0
  }

  /** The latest version of the peer protocol that all members speak, as far as this node has met them since its start. */
  get commonVersion(): number {
    let common = this.#options.self.latestProtocolVersion
    for (const [id, version] of this.#olderVersions) {
      const isMember = this.#cluster.member(id)?.state !== 'removed'
      if (isMember && version < common) common = version
    }
    return common
  }

  clockOf(id: string): number {
    return this.#ready.get(id)?.clock?.at(this.#options.clock.monotonic()) ?? 0
  }

  get hasStalled(): boolean {
    return this.#stalls.hasStalled(this.#options.clock.monotonic())
  }

  hasStalledSince(sinceMs: number): boolean {
    return this.#stalls.hasStalledSince(sinceMs, this.#options.clock.monotonic())
  }

  /** Silence counts up to here: what peers have sent since may wait in the sockets of this node. */
  get #listenedMs(): number {
    return this.#stalls.listenedMs(this.#options.clock.monotonic())
  }

  isBehind(id: string): boolean {
    return this.isUp(id) && this.#ready.get(id)?.condition.behind === true
  }

  get isAnyBehind(): boolean {
    return [...this.#ready.keys()].some((id) => this.isBehind(id))
  }

  hintsFor(target: string): number {
    let sum = 0
    for (const [id, { condition }] of this.#ready) {
      const kept = condition.hints.find((hints) => hints.target === target)
      if (kept !== undefined && this.isUp(id)) sum += kept.count
    }
    return sum
  }

  get hasHintHolders(): boolean {
    const sinceMs = this.#hintsToldSinceMs
    for (const { hints } of this.#ready.values()) if (!hints.areNone(sinceMs)) return true
    return false
  }

  hintHolders(target: string, partition: number): readonly string[] {
    const sinceMs = this.#hintsToldSinceMs
    return [...this.#ready].flatMap(([id, { hints }]) =>
      id !== target && hints.mayBeFor(target, partition, sinceMs) && this.isUp(id) ? [id] : []
    )
  }

  /** A peer that has not reached this node for so long takes it for down, and does not wait until it has heard. */
  get #hintsToldSinceMs(): number {
    return this.#options.clock.monotonic() - this.#options.heartbeatMs * silentHeartbeats
  }

  /**
   * The members that this node and they themselves have not reached each other yet, although nothing has shown so far
   * that they cannot. Empty for good once it was, or after a while: what happens later is a failure, not a start.
   */
  get awaited(): readonly string[] {
    if (this.#hasSettled) return []
    if (this.#options.clock.monotonic() >= this.#startedMs + awaitedMsMax) {
      this.#hasSettled = true
      return []
    }
    const awaited: string[] = []
    // Whoever is not where it was may have moved, and be found by a seed.
    const isLooking = [...this.#dialed.values()].some(({ isUndecided }) => isUndecided)
    for (const { id, peer } of this.#cluster.others) {
      const isUp = this.isUp(id)
      // Without the buckets of the cluster it would merge writes as if they had no properties.
      const isKnown = isUp && this.#ready.get(id)?.hasExchanged === true
      const isLinked = isKnown && this.#hasCome(id, 'small') && this.#hasCome(id, 'bulk')
      const isGone = !isUp && !isLooking && this.#dialed.get(peer)?.hasFailed === true
      if (!isLinked && !isGone && !this.#isOfAnother(peer, id)) awaited.push(id)
    }
    // A node without data that has not tried its seeds yet could take the first write of a cluster of its own.
    if (awaited.length === 0 && isLooking && !this.#cluster.identity.sealed)
      awaited.push('its seeds')
    this.#hasSettled = awaited.length === 0 && this.#cluster.self !== undefined
    return awaited
  }

  /** Whether another node serves where the member did, under which a node was started by mistake, perhaps. */
  #isOfAnother(address: string, id: string): boolean {
    return address === this.#cluster.self?.peer || (this.#found(address) ?? id) !== id
  }

  /** Nodes that this one looks for and that do not go with it, as either side has it, by their addresses. */
  get refusals(): readonly { readonly address: string; readonly detail: string }[] {
    return [...this.#dialed].flatMap(([address, { refusal }]) =>
      refusal === null ? [] : [{ address, detail: refusal }]
    )
  }

  /** What was said lately to and by nodes that hold the data of another cluster: it names both. */
  get strangers(): readonly string[] {
    return this.#refusals.recent('cluster_id')
  }

  /** Why this node is alone: it reaches nobody, and one that it looks for refuses it. Null where it is not. */
  get shutOut(): string | null {
    if (this.#ready.size > 0 || this.#cluster.others.length === 0) return null
    return this.refusals[0]?.detail ?? null
  }

  /** Requests that wait for a response, over all links. */
  get inFlight(): number {
    let sum = 0
    for (const { inFlight } of this.#dialed.values()) sum += inFlight
    return sum
  }

  request(
    id: string,
    channel: Channel,
    body: Request,
    timeoutMs: number,
    callback: (outcome: Outcome) => void
  ): void {
    const links = this.#ready.get(id)
    if (links === undefined || !this.isUp(id))
      callback({ kind: 'noResponse', reason: 'unreachable' })
    else links[channel].request(body, timeoutMs, callback)
  }

  gossipMetadata(id: string, timeoutMs: number, callback: () => void): void {
    const links = this.#ready.get(id)
    if (links === undefined) callback()
    else this.#documents.startWithin(links, timeoutMs, callback)
  }

  /** Tells all others how this node is, before the next heartbeat is due. */
  tellCondition(): void {
    for (const links of this.#ready.values()) this.#ping(links)
  }

  /** As `tellCondition`. Resolves once each peer that is up has answered. */
  async tellAll(): Promise<void> {
    await Promise.all([...this.#ready].map(([id, links]) => this.#tell(id, links)))
  }

  async #tell(id: string, links: PeerLinks): Promise<void> {
    const isThere = () => this.#ready.get(id) === links && this.isUp(id)
    let isLost = true
    // A message may be lost though the link lives on.
    while (isLost && isThere()) {
      const outcome = await new Promise<Outcome>((done) => this.#ping(links, done))
      isLost = outcome.kind === 'noResponse' && outcome.reason === 'timeout'
    }
  }

  /** A peer has told how it is. Where that is news it is asked: an older answer of it may still be on its way. */
  hear(id: string, { stopping, hints }: NodeCondition): void {
    const links = this.#ready.get(id)
    if (links === undefined) return
    links.hints.announced(hints, this.#options.clock.monotonic())
    if (links.condition.stopping !== stopping) this.#ping(links)
  }

  /** Dials who is new in the cluster document, drops who left, and tells everybody. */
  clusterChanged(): void {
    for (const [address, { small, bulk }] of this.#dialed)
      for (const link of [small, bulk])
        if (link.partWithStranger()) this.#foundNodes.forget(address)
    for (const acceptor of this.#accepted) acceptor.partWithStranger()
    this.#dialWanted()
    if (this.#closed) return
    for (const links of this.#ready.values()) this.#documents.start(links, () => {})
  }

  async close(): Promise<void> {
    this.#closed = true
    if (this.#heartbeat !== null) this.#options.timers.clear(this.#heartbeat)
    for (const [address, links] of this.#dialed) this.#drop(address, links, 'this node stops')
    await this.#listener?.close()
  }

  #wantedAddresses(): Set<string> {
    const { seeds } = this.#options
    const wanted = new Set(seeds.filter((seed) => !this.#leadsToLinked(seed)))
    for (const { peer } of this.#cluster.others) if (!this.#leadsHere(peer)) wanted.add(peer)
    const own = this.#cluster.self?.peer
    if (own !== undefined) wanted.delete(own)
    return wanted
  }

  /** Whether the node that was found there is this one, or linked under the address that it tells the others. */
  #leadsToLinked(seed: string): boolean {
    const linked = this.#ready.get(this.#found(seed) ?? '')
    return this.#leadsHere(seed) || (linked !== undefined && linked.small.address !== seed)
  }

  #leadsHere(address: string): boolean {
    return this.#found(address) === this.#options.self.nodeId
  }

  #found(address: string): string | undefined {
    return this.#foundNodes.at(address, this.#ready.size > 0)
  }

  #dialWanted(): void {
    if (this.#closed) return
    const wanted = this.#wantedAddresses()
    for (const address of wanted) if (!this.#dialed.has(address)) this.#dial(address)
    for (const [address, links] of this.#dialed) {
      if (!wanted.has(address)) this.#drop(address, links, 'no longer a member')
    }
  }

  #dial(address: string): void {
    const links: PeerLinks = new PeerLinks((channel) =>
      this.#createLink(address, channel, () => links)
    )
    this.#dialed.set(address, links)
    links.small.start()
  }

  #createLink(address: string, channel: Channel, links: () => PeerLinks): PeerLink {
    const { self, keys, random, transport, clock, timers } = this.#options
    return new PeerLink({
      address,
      channel,
      transport,
      clock,
      timers,
      random,
      handshake: { self, cluster: this.#ownCluster, keys, random },
      epoch: () => this.#cluster.ring.epoch,
      events: {
        onDialing: (nonce) => {
          links().dialing()
          this.#ownNonces.push(nonce)
          if (this.#ownNonces.length > ownNoncesMax) this.#ownNonces.shift()
        },
        onReady: (link, peer, clockMs) => {
          this.#cluster.meet(identityOf(peer))
          this.#linkReady(links(), link, peer.nodeId, clockMs)
        },
        onHeard: (link) => {
          if (link.peerId !== null) this.#detector.heard(link.peerId, clock.monotonic())
        },
        onDown: (_link, reason) => this.#linkDown(links(), reason),
        onRefused: (link, code, detail) => {
          if (code === 'itself') return this.#reachedMyself(links(), link)
          // A node of another cluster is none that this one lacks.
          if (code !== 'cluster_id') links().refused(detail)
          this.#refusals.refused(link.address, code, detail)
        }
      }
    })
  }

  #linkReady(links: PeerLinks, link: PeerLink, id: string, clockMs: number): void {
    this.#foundNodes.note(link.address, id)
    if (link.channel === 'small') links.bulk.start()
    if (!links.isReady) return
    if (links.leadToTwoNodes) {
      this.#partPair(links)
      return
    }
    const other = this.#ready.get(id)
    const advertised = this.#cluster.member(id)?.peer
    // Two ways to one node: the address that it tells the others wins over a seed's.
    if (other !== undefined && other !== links && links.small.address !== advertised) return
    const { clock, log } = this.#options
    this.#ready.set(id, links)
    const { version } = links.small
    if (version < this.#options.self.latestProtocolVersion) this.#olderVersions.set(id, version)
    else this.#olderVersions.delete(id)
    const nowMs = clock.monotonic()
    links.reached(new PeerClock(clockMs, nowMs))
    this.#detector.connected(id, nowMs)
    this.#detector.heard(id, nowMs)
    log.info({ peer: id, address: link.address }, 'peer is up')
    this.#ping(links)
    // What the two learn from each other, they pass on by themselves; a seed may turn out to be a known member.
    this.#documents.start(links, () => {
      links.hasExchanged = true
      this.#cluster.takeNextIn((other) => this.isUp(other))
      this.#dialWanted()
      this.#handler?.onUp(id)
    })
  }

  #linkDown(links: PeerLinks, reason: string): void {
    links.lost()
    for (const [id, ready] of this.#ready) {
      if (ready !== links) continue
      this.#ready.delete(id)
      this.#detector.disconnected(id, this.#options.clock.monotonic())
      this.#options.log.warn({ peer: id, address: links.small.address, reason }, 'peer is down')
    }
  }

  #drop(address: string, links: PeerLinks, reason: string): void {
    this.#dialed.delete(address)
    links.close(reason)
    for (const [id, ready] of this.#ready) {
      if (ready !== links) continue
      this.#ready.delete(id)
      this.#detector.disconnected(id, this.#options.clock.monotonic())
    }
  }

  #reachedMyself(links: PeerLinks, link: PeerLink): void {
    if (links.small.isReady) {
      this.#partPair(links)
      return
    }
    this.#foundNodes.note(link.address, this.#options.self.nodeId)
    this.#dialWanted()
  }

  /**
   * The two links have reached different nodes, by a name that has several behind it: as one they would count the
   * answers of one node for the other's. Where each of them is, the first of them may know.
   */
  #partPair(links: PeerLinks): void {
    this.#documents.start(links, () => {
      if (links.leadToTwoNodes) links.giveUp('the two links to one node have reached two')
    })
  }

  /**
   * A peer that comes to this node is there to be dialed, whatever the last attempts said. Where it is another process than
   * before, nobody answers at the other end of the old links, though they look open if its machine has vanished.
   */
  #cameToUs(acceptor: PeerAcceptor, peer: Greeting): void {
    const { nodeId: id, process } = peer
    this.#accepted.add(acceptor)
    this.#cluster.meet(identityOf(peer))
    for (const { small, bulk } of this.#dialed.values()) {
      for (const link of [small, bulk]) if (link.peerId === id) link.followProcess(process)
    }
    const address = this.#cluster.member(id)?.peer
    if (address !== undefined) this.#dialed.get(address)?.[acceptor.channel].hurry()
  }

  #hasCome(id: string, channel: Channel): boolean {
    const accepted = [...this.#accepted]
    return accepted.some((acceptor) => acceptor.peerId === id && acceptor.channel === channel)
  }

  // An id is free again as soon as its node is down: a replacement may come back under it.
  #isTaken(id: string, process: Uint8Array): boolean {
    const known = this.#ready.get(id)?.small.peerProcess
    return known !== undefined && known !== null && !equalBytes(known, process) && this.isUp(id)
  }

  #isOwnNonce(nonce: Uint8Array): boolean {
    return this.#ownNonces.some((own) => Buffer.compare(own, nonce) === 0)
  }

  #beat(): void {
    const { timers, clock, random, heartbeatMs } = this.#options
    const nowMs = clock.monotonic()
    // A timer that is late tells of a process that was stopped, or had too much to do: what peers have sent meanwhile
    // waits unread, and says nothing about them.
    const lateMs = this.#stalls.beat(nowMs)
    if (lateMs > heartbeatMs / 10) this.#detector.excuse(lateMs, nowMs)
    this.tellCondition()
    this.#cluster.takeNextIn((id) => this.isUp(id))
    this.#cluster.giveId((id) => this.#holdsSameDocument(id))
    this.#dialWanted()
    const delayMs = heartbeatMs * (0.9 + random.fraction() / 5)
    this.#stalls.expect(nowMs + delayMs)
    this.#heartbeat = timers.set(() => this.#beat(), delayMs)
  }

  /** Release 0.1 does so too, and drops the ids. */
  #holdsSameDocument(id: string): boolean {
    const isSame = this.#ready.get(id)?.metadataDigest === this.#cluster.digest
    return isSame && this.isUp(id) && this.versionOf(id) >= versionOfRelease02
  }

  #ping(links: PeerLinks, done: (outcome: Outcome) => void = () => {}): void {
    if (this.#handler === null) return
    const { condition } = this.#handler
    const { heartbeatMs, clock } = this.#options
    const { version } = links.small
    const ping: Request = { kind: 'ping', ...digestsFor(version, this.#cluster), ...condition() }
    const askedMs = clock.monotonic()
    links.small.request(ping, heartbeatMs * silentHeartbeats, (outcome) => {
      done(outcome)
      if (outcome.kind !== 'pong') return
      links.hints.answered(outcome.hints, askedMs)
      links.clock?.hear(outcome.clockMs, askedMs, clock.monotonic())
      links.condition = outcome
      links.metadataDigest = outcome.metadataDigest
      const { metadataDigest, bucketsDigest } = digestsFor(version, this.#cluster)
      if (outcome.metadataDigest !== metadataDigest) this.#documents.start(links, () => {})
      else if (!equalBytes(outcome.bucketsDigest, bucketsDigest))
        this.#documents.fetchBuckets(links)
    })
  }
}
