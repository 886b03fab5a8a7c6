import { equalBytes } from '../../core/bytes.ts'
import type { Channel, Connection, DialStep, Log } from '../../core/ports.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { DataDirectory } from '../cluster/data-directory.ts'
import type { Greeting } from './handshake.ts'
import { gossip } from './metadata-gossip.ts'
import { advertisesAnotherAddress, PeerLink, type PeerLinkOptions } from './peer-link.ts'
import type { RefusalLog } from './refusal-log.ts'
import { RemoteNode } from './remote-node.ts'

interface DiscoveryOptions
  extends Omit<PeerLinkOptions, 'address' | 'channel' | 'events' | 'mayRedial'> {
  readonly cluster: ClusterState
  readonly directory: DataDirectory
  readonly seeds: readonly string[]
  readonly silenceMs: number
  readonly log: Log
  readonly refusals: RefusalLog
  readonly hasDialedIn: (id: string) => boolean
  readonly onLinked: (id: string, remote: RemoteNode) => void
  /** The small connection to a linked peer has been replaced. */
  readonly onRedialed: (remote: RemoteNode) => void
}

/** The node that has answered at an address. */
type Answer = Pick<Greeting, 'nodeId' | 'clusterId'>

/**
 * - `empty`: the seed leads to this node, or to an empty node that is up.
 * - `silent`: it has been dialed in vain, and has never answered.
 * - `unclear`: it is still being dialed, it has a cluster, it refuses this node, or it has gone down.
 */
export type SeedState = { readonly address: string } & (
  | { readonly kind: 'empty'; readonly nodeId: string }
  | { readonly kind: 'silent' | 'unclear' }
)

export const refusedNow =
  'the peer belongs to another cluster, is not at its recorded address, or cannot follow the feature level'

/** How long an address is assumed to lead to the same node. A DNS name may lead to several. */
const rememberMs = { alone: 2000, linked: 60_000 }

/**
 * Dials the seeds and the members. It links a node only at the address that the node advertises, which the handshake has
 * compared with its member record. Any other address only serves to fetch metadata.
 */
export class Discovery {
  /** By address, because the id of a seed is unknown until it answers. */
  readonly dialed = new Map<string, RemoteNode>()
  /** By node id, while both links are ready. */
  readonly linked = new Map<string, RemoteNode>()
  readonly #options: DiscoveryOptions
  readonly #found = new Map<string, { readonly peer: Answer; readonly atMs: number }>()
  /** The addresses at which a handshake has ever been refused. */
  readonly #refusing = new Set<string>()
  /** The addresses that other nodes have advertised when they pinged this one. */
  readonly #advertised = new Set<string>()
  #closed = false

  constructor(options: DiscoveryOptions) {
    this.#options = options
  }

  /** The id of the node that recently answered at the address. It may be this node. Undefined if none did. */
  nodeAt(address: string): string | undefined {
    const found = this.#found.get(address)
    // A node of another cluster may have the id of a member, and its address must not count as that member's.
    if (found === undefined || this.#options.cluster.isForeign(found.peer.clusterId))
      return undefined
    const ageMs = this.#options.clock.monotonic() - found.atMs
    return ageMs < rememberMs[this.linked.size > 0 ? 'linked' : 'alone']
      ? found.peer.nodeId
      : undefined
  }

  /** What this empty node knows of a seed. */
  stateOfSeed(address: string, isRunning: (id: string) => boolean): SeedState {
    const { nodeId: selfId, peerAddress } = this.#options.handshake.self
    if (address === peerAddress) return { address, kind: 'empty', nodeId: selfId }
    const { nodeId = '', clusterId } = this.#found.get(address)?.peer ?? {}
    if (clusterId === '' && isRunning(nodeId)) return { address, kind: 'empty', nodeId }
    const isSilent =
      clusterId === undefined &&
      !this.#refusing.has(address) &&
      this.dialed.get(address)?.hasFailed === true
    return { address, kind: isSilent ? 'silent' : 'unclear' }
  }

  /** Dials new addresses, closes the links that are no longer needed, and links the nodes that have become usable. */
  refresh(): void {
    const wanted = this.#closed ? [] : this.#wantedAddresses()
    for (const address of wanted) if (!this.dialed.has(address)) this.#dial(address)
    for (const [address, remote] of this.dialed) {
      if (wanted.includes(address)) continue
      this.dialed.delete(address)
      for (const link of remote.links) link.close('the link is no longer needed')
      this.#unlink(remote)
    }
    for (const remote of this.dialed.values()) this.#link(remote)
  }

  /** Disconnects from the peers that a handshake would refuse now. */
  dropRefused(isRefused: (peer: Greeting) => boolean): void {
    for (const link of this.links) {
      if (link.peer === null || !isRefused(link.peer)) continue
      link.reconnect(refusedNow)
      this.#found.delete(link.address)
    }
  }

  /**
   * Dials back a peer that has just connected, without waiting for the backoff. Links to its
   * previous process are dead, although they look open if that machine has vanished.
   */
  dialBack({ nodeId, process }: Greeting, channel: Channel): void {
    for (const link of this.links) {
      if (link.peer?.nodeId !== nodeId || equalBytes(link.peer.process, process)) continue
      link.reconnect('the peer has restarted')
    }
    const address = this.#options.cluster.member(nodeId)?.peer
    if (address !== undefined) this.dialed.get(address)?.[channel].skipBackoff()
    if (!this.#options.directory.isUnconfirmed) return
    void this.#options.directory.confirm()
    this.refresh()
  }

  /**
   * Records where a peer has connected from, for the time when its name cannot be looked up. The handshake is not enough for
   * that. A copy of a member passes it too, and would be confirmed by a dial, but it sends no ping before it is confirmed.
   */
  noteFirstPing({ peerAddress }: Greeting, incoming: Connection): void {
    this.#advertised.add(peerAddress)
    this.#options.transport.noteOrigin?.(peerAddress, incoming)
  }

  get links(): readonly PeerLink[] {
    return [...this.dialed.values()].flatMap(({ links }) => links)
  }

  isOwnAddress(address: string): boolean {
    const { cluster, handshake } = this.#options
    return address === cluster.self?.peer || this.nodeAt(address) === handshake.self.nodeId
  }

  close(): void {
    this.#closed = true
    this.refresh()
  }

  #wantedAddresses(): readonly string[] {
    const seeds = this.#options.seeds.filter((seed) => {
      const linked = this.linked.get(this.nodeAt(seed) ?? '')
      return linked === undefined || linked.small.address === seed
    })
    const { cluster, hasDialedIn } = this.#options
    // A node that has left may join again, so it is dialed for as long as it runs.
    const departed = cluster.members.filter(({ id, state }) => state === 'left' && hasDialedIn(id))
    const members = [...cluster.others, ...departed].map(({ peer }) => peer)
    return [...seeds, ...members].filter((address) => address !== '' && !this.isOwnAddress(address))
  }

  #dial(address: string): void {
    const { clock, handshake, log, refusals } = this.#options
    const found = (peer: Answer) => this.#found.set(address, { peer, atMs: clock.monotonic() })
    /** The steps that the log has named since both links were last ready. */
    const logged = new Set<DialStep>()
    const events: PeerLinkOptions['events'] = {
      onStalled: (waitsFor, reason) => {
        if (!logged.has(waitsFor))
          log.warn({ address, waitsFor, reason }, 'a connection attempt hangs')
        logged.add(waitsFor)
      },
      onReady: (peer, clockMs) => {
        if (remote.isReady) logged.clear()
        found(peer)
        remote.clock.set(clockMs, clock.monotonic())
        this.#onReady(remote, peer)
      },
      onAlias: found,
      onRedialed: (channel, reason) => {
        log.debug({ address, channel, reason }, 'a connection was replaced')
        if (channel === 'small') this.#options.onRedialed(remote)
      },
      onHeard: () => remote.heard(clock.monotonic()),
      onDown: (reason) => {
        remote.hasFailed = true
        const peer = this.#unlink(remote)
        if (peer === undefined) return
        for (const link of remote.links) if (link.isRedialing) link.reconnect(reason)
        if (remote.pong?.stopping) log.info({ peer, address }, 'peer has stopped')
        else log.warn({ peer, address, reason }, 'peer is down')
      },
      onRefused: (code, detail) => {
        this.#refusing.add(address)
        if (code !== 'itself') return refusals.refused(address, code, detail, 'outgoing')
        // A peer that has connected through a local proxy has an origin that leads back to this node.
        if (remote.small.isReady || this.#advertised.has(address)) return
        found({ nodeId: handshake.self.nodeId, clusterId: '' })
        this.refresh()
      }
    }
    const remote = this.#createRemote(address, events)
    this.dialed.set(address, remote)
    remote.small.start()
  }

  #createRemote(address: string, events: PeerLinkOptions['events']): RemoteNode {
    const { transport, clock, timers, random, handshake, epoch, routeTo, silenceMs } = this.#options
    const mayRedial = () =>
      this.linked.get(remote.small.peer?.nodeId ?? '') === remote && remote.pong?.stopping !== true
    const create = (channel: Channel): PeerLink =>
      new PeerLink({
        transport,
        clock,
        timers,
        random,
        handshake,
        epoch,
        routeTo,
        address,
        channel,
        mayRedial,
        events
      })
    const remote = new RemoteNode(create, silenceMs)
    return remote
  }

  #onReady(remote: RemoteNode, peer: Greeting): void {
    const { cluster, directory } = this.#options
    const { small, bulk } = remote
    // An unconfirmed node gossips only with an empty peer, which could not dial it otherwise.
    const mayGossip = !directory.isUnconfirmed || peer.clusterId === ''
    if (small.address !== peer.peerAddress) {
      const hangUp = () => {
        for (const link of remote.links) link.backOff(advertisesAnotherAddress)
      }
      return mayGossip ? gossip(cluster, remote, hangUp) : hangUp()
    }
    bulk.start()
    if (directory.isUnconfirmed && mayGossip) gossip(cluster, remote)
    this.#link(remote)
  }

  #link(remote: RemoteNode): void {
    const { cluster, directory, clock, log, onLinked } = this.#options
    const { address, peer } = remote.small
    const second = remote.bulk.peer
    if (peer?.peerAddress !== address || second === null) return
    // A misplaced node may be a copy. If it has moved, the members dial it and send it its new record.
    if (cluster.isMisplaced || directory.isUnconfirmed || this.linked.has(peer.nodeId)) return
    // The responses of one process would count for the other.
    if (!equalBytes(peer.process, second.process)) {
      for (const link of remote.links) link.backOff('the address leads to two processes')
      return
    }
    this.linked.set(peer.nodeId, remote)
    remote.connected(clock.monotonic())
    log.info({ peer: peer.nodeId, address }, 'peer is up')
    onLinked(peer.nodeId, remote)
  }

  /** Returns the id under which the node was linked, or undefined if it was not linked. */
  #unlink(remote: RemoteNode): string | undefined {
    const [id] = [...this.linked].find(([, linked]) => linked === remote) ?? []
    if (id !== undefined) this.linked.delete(id)
    return id
  }
}
