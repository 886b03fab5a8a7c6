import { AnnealError } from '../../../core/errors.ts'
import type {
  Channel,
  IncomingConnection,
  Listener,
  OutgoingConnection,
  Transport
} from '../../../core/ports.ts'
import { formatAddress, parseAddress } from '../../../server/config/address.ts'
import type { SeededRandom } from './seeded-random.ts'
import {
  type EndpointNetwork,
  type MessageOrigin,
  SimEndpoint,
  type SimHost
} from './sim-endpoint.ts'
import { type LatencyRange, SimTopology } from './sim-topology.ts'
import { type Packet, SimWire } from './sim-wire.ts'
import { TraceDigest } from './trace-digest.ts'
import type { VirtualTime } from './virtual-time.ts'

export interface SimNetworkOptions {
  readonly time: VirtualTime
  readonly random: SeededRandom
  readonly latency?: LatencyRange
  readonly sendWindowBytes?: number
  /** How long a connection survives a cut. */
  readonly keepaliveMs?: number
}

/** Per-message fault probabilities. They may change during a run. */
export interface ChanceFaults {
  /** A message is lost, which breaks its call. The connection stays open, unless the message is part of its handshake. */
  lose: number
}

/** A connection between two nodes. */
export interface Link {
  readonly dialer: SimEndpoint
  readonly dialerNode: string
  readonly acceptorNode: string
  readonly channel: Channel
  readonly wires: readonly SimWire[]
  acceptor: SimEndpoint | null
  isForgotten: boolean
}

interface SimListener {
  readonly host: SimHost
  readonly accept: (connection: IncomingConnection) => void
}

const noBytes = new Uint8Array(0)
const resetDelayMsMax = 20
/** A peer behind a slower link may miss its heartbeats. */
const calmLatencyMsMax = 200
const firstChosenPort = 20_000

/**
 * A deterministic network on virtual time. Every choice comes from the seed, and a trace digest shows whether two runs
 * were identical.
 */
export class SimNetwork implements EndpointNetwork {
  readonly time: VirtualTime
  readonly sendWindowBytes: number
  readonly faults: ChanceFaults = { lose: 0 }
  /** Called with each trace line, to find where two runs diverge. */
  onTrace: ((line: string) => void) | null = null
  /** Called with each message just before its receiver gets it. A message of a handshake has no method. */
  onReceive:
    | ((from: string, to: string, message: Uint8Array, about: MessageOrigin | null) => void)
    | null = null
  /** Called when a message is lost on an open connection. */
  onLost: (from: string, to: string) => void = () => {}
  readonly #random: SeededRandom
  readonly #keepaliveMs: number
  readonly #topology: SimTopology
  readonly #hosts = new Map<string, SimHost>()
  readonly #listeners = new Map<string, SimListener>()
  // The owner of each address. Cuts apply even while the owner is not listening.
  readonly #owners = new Map<string, string>()
  readonly #aliases = new Map<string, readonly string[]>()
  readonly #links = new Set<Link>()
  /** When each node last started, resumed, lost a message, or had a link healed or its latency changed. */
  readonly #disturbedMs = new Map<string, number>()
  #linkCount = 0
  #nextPort = firstChosenPort
  readonly #trace = new TraceDigest()

  constructor(options: SimNetworkOptions) {
    this.time = options.time
    this.#random = options.random.fork('network')
    this.#topology = new SimTopology(this.#random, options.latency ?? { minMs: 0.2, maxMs: 3 })
    this.sendWindowBytes = options.sendWindowBytes ?? 4 * 1024 * 1024
    this.#keepaliveMs = options.keepaliveMs ?? 10_000
  }

  /** The digest of all events so far. */
  get traceDigest(): string {
    return this.#trace.hex
  }

  /** Returns the transport of one node process. Call it again after a crash. */
  transportFor(nodeName: string): Transport {
    const host = this.#hosts.get(nodeName) ?? { name: nodeName, isAlive: true, deferred: [] }
    this.#hosts.set(nodeName, host)
    return {
      listen: (address, accept) => this.#listen(host, address, accept),
      dial: (address, channel) => this.#dial(host, address, channel)
    }
  }

  /** Registers a DNS name. Several addresses are served round-robin. */
  alias(name: string, ...addresses: readonly string[]): void {
    this.#aliases.set(name, addresses)
  }

  /** Sets the latency between two nodes, as between regions. */
  setLatency(a: string, b: string, latency: LatencyRange): void {
    this.#disturb(a, b)
    this.#topology.setLatency(a, b, latency)
  }

  latencyOf(from: string, to: string): LatencyRange {
    return this.#topology.latencyOf(from, to)
  }

  /** Blocks both directions without notifying either side. */
  cut(a: string, b: string): void {
    this.cutOneWay(a, b)
    this.cutOneWay(b, a)
  }

  cutOneWay(from: string, to: string): void {
    const cut = this.#topology.cut(from, to)
    if (cut === null) return
    for (const link of this.#linksBetween(from, to)) {
      this.time.schedule(() => {
        if (!cut.lasts()) return
        link.dialer.finish('the keepalive was not answered')
        link.acceptor?.finish('the keepalive was not answered')
      }, this.#keepaliveMs)
    }
  }

  /** The connections that at least one side takes for open. */
  get links(): readonly Link[] {
    return [...this.#links]
  }

  /** Closes a connection as a proxy does. The packets in flight are lost. */
  closeLink({ wires, dialer, acceptor }: Link): void {
    for (const wire of wires) wire.break()
    for (const end of [dialer, acceptor]) end?.finish('a proxy has closed the connection')
  }

  /** Drops all packets of a connection without notifying either side, as a firewall does. New connections work. */
  forgetLink(link: Link): void {
    link.isForgotten = true
    for (const wire of link.wires) wire.break()
  }

  /** Whether packets are held back by a cut, or dropped on a forgotten connection that its dialer still uses. */
  isCut(from: string, to: string): boolean {
    const isDead = ({ isForgotten, dialer }: Link) => isForgotten && !dialer.isClosed
    return this.#topology.isCut(from, to) || this.#linksBetween(from, to).some(isDead)
  }

  /** Whether no fault has touched two running nodes or their link since that time. */
  isCalmSince(a: string, b: string, sinceMs: number): boolean {
    const isCalm = (from: string, to: string) =>
      (this.#disturbedMs.get(from) ?? 0) < sinceMs &&
      !this.isPaused(from) &&
      !this.isCut(from, to) &&
      this.latencyOf(from, to).maxMs <= calmLatencyMsMax
    return isCalm(a, b) && isCalm(b, a)
  }

  #disturb(...nodeNames: readonly string[]): void {
    for (const name of nodeNames) this.#disturbedMs.set(name, this.time.nowMs)
  }

  /** Removes the cuts between two nodes and releases the waiting packets. */
  heal(a: string, b: string): void {
    this.#disturb(a, b)
    this.#topology.heal(a, b)
    for (const link of this.#linksBetween(a, b)) for (const wire of link.wires) wire.resume()
  }

  healAll(): void {
    this.#disturb(...this.#hosts.keys())
    this.#topology.healAll()
    for (const link of this.links) if (link.isForgotten) this.closeLink(link)
    for (const link of this.#links) for (const wire of link.wires) wire.resume()
  }

  /** Pauses a node's process. Its peers disconnect when the keepalive expires; their earlier messages stay readable. */
  pause(nodeName: string): void {
    const host = this.#hosts.get(nodeName)
    if (host === undefined) return
    this.#topology.pause(nodeName)
    for (const link of this.#linksOf(nodeName)) {
      this.time.schedule(() => {
        if (!host.isAlive || !this.#topology.isPaused(nodeName)) return
        const other = link.dialerNode === nodeName ? link.acceptor : link.dialer
        other?.close('the keepalive was not answered')
      }, this.#keepaliveMs)
    }
  }

  /** Resumes the process and delivers its deferred events. */
  resume(nodeName: string): void {
    if (!this.#topology.isPaused(nodeName)) return
    this.#disturb(nodeName)
    this.#topology.resume(nodeName)
    for (const tell of this.#hosts.get(nodeName)?.deferred.splice(0) ?? []) tell()
    for (const link of this.#linksOf(nodeName)) for (const wire of link.wires) wire.resume()
  }

  isPaused(nodeName: string): boolean {
    return this.#topology.isPaused(nodeName)
  }

  /** Simulates a machine failure: peers see open connections until the keepalive expires. */
  vanish(nodeName: string): void {
    this.crash(nodeName, this.#keepaliveMs)
  }

  /** Simulates a process crash: peers see their connections close after a delay. */
  crash(nodeName: string, detectionDelayMs = 0): void {
    const host = this.#hosts.get(nodeName)
    if (host === undefined) return
    for (const [address, listener] of this.#listeners) {
      if (listener.host === host) this.#listeners.delete(address)
    }
    for (const { dialer, acceptor } of [...this.#links]) {
      for (const endpoint of [dialer, acceptor]) {
        if (endpoint?.host === host) {
          endpoint.reset(detectionDelayMs + this.#random.between(0, resetDelayMsMax))
        }
      }
    }
    host.isAlive = false
    this.resume(nodeName)
    this.#hosts.delete(nodeName)
  }

  note(what: string, endpoint: SimEndpoint, bytes: Uint8Array = noBytes): void {
    this.#trace.add(this.time.nowMs, endpoint.name, what, bytes)
    this.onTrace?.(`${this.time.nowMs} ${endpoint.name} ${what} ${bytes.length}`)
  }

  survivors(count: number): number {
    return this.#random.int(count + 1)
  }

  delivers(receiver: SimEndpoint, bytes: Uint8Array, about: MessageOrigin | null): boolean {
    const { host, remote } = receiver
    const sender = this.#owners.get(remote) ?? remote
    const isLost = this.faults.lose > 0 && this.#random.chance(this.faults.lose)
    this.note(isLost ? 'lose' : 'receive', receiver, bytes)
    if (!isLost) this.onReceive?.(sender, host.name, bytes, about)
    else {
      this.#disturb(host.name)
      this.onLost(host.name, sender)
    }
    return !isLost
  }

  finished(endpoint: SimEndpoint): void {
    for (const link of this.#links) {
      if (link.dialer !== endpoint && link.acceptor !== endpoint) continue
      if (link.isForgotten) this.#disturb(link.dialerNode, link.acceptorNode)
      if (link.dialer.isClosed && (link.acceptor?.isClosed ?? true)) this.#links.delete(link)
      return
    }
  }

  /** Registers the owner of an address, so that its faults apply to links dialed before it listens. */
  expect(address: string, nodeName: string): void {
    this.#owners.set(address, nodeName)
  }

  async #listen(host: SimHost, wanted: string, accept: SimListener['accept']): Promise<Listener> {
    const parsed = parseAddress(wanted)
    if (!host.isAlive) throw new AnnealError('internal', `${host.name} has crashed`)
    const port = parsed.port === 0 ? this.#nextPort++ : parsed.port
    const address = formatAddress({ host: parsed.host, port })
    if (this.#listeners.has(address)) {
      const message = `cannot listen on ${address}: the port is in use`
      throw new AnnealError('bad_parameter', message, { address })
    }
    const listener: SimListener = { host, accept }
    this.#disturb(host.name)
    this.#listeners.set(address, listener)
    this.#owners.set(address, host.name)
    return { address, close: async () => this.#unlisten(address, listener) }
  }

  #unlisten(address: string, listener: SimListener): void {
    if (this.#listeners.get(address) !== listener) return
    this.#listeners.delete(address)
    for (const { dialer, acceptor } of [...this.#links]) {
      if (dialer.remote === address) acceptor?.close('the listener was closed')
    }
  }

  #dial(host: SimHost, dialed: string, channel: Channel): OutgoingConnection {
    const address = this.#resolve(dialed)
    const acceptorNode = this.#owners.get(address) ?? address
    const name = `${host.name}>${acceptorNode}#${++this.#linkCount}`
    const forward = new SimWire(this.time, this.#topology.path(host.name, acceptorNode), (packet) =>
      this.#arriveAtAcceptor(link, backward, address, packet)
    )
    const backward = new SimWire(
      this.time,
      this.#topology.path(acceptorNode, host.name),
      (packet) => dialer.arrive(packet)
    )
    const dialer = new SimEndpoint(this, forward, { name, host, remote: address })
    const wires = [forward, backward]
    const link: Link = {
      dialer,
      dialerNode: host.name,
      acceptorNode,
      channel,
      wires,
      acceptor: null,
      isForgotten: false
    }
    if (!host.isAlive) return dialer
    this.#links.add(link)
    this.#connect(dialer, forward, address)
    return dialer
  }

  #resolve(name: string): string {
    const [first, ...others] = this.#aliases.get(name) ?? []
    if (first === undefined) return name
    this.#aliases.set(name, [...others, first])
    return first
  }

  #connect(dialer: SimEndpoint, forward: SimWire, address: string): void {
    try {
      parseAddress(address)
    } catch (thrown) {
      dialer.finish(AnnealError.from(thrown).message)
      return
    }
    forward.send({ kind: 'connect' })
  }

  #arriveAtAcceptor(link: Link, backward: SimWire, address: string, packet: Packet): void {
    if (packet.kind !== 'connect') {
      link.acceptor?.arrive(packet)
      return
    }
    const listener = this.#listeners.get(address)
    if (listener === undefined) {
      backward.send({ kind: 'refused' })
      return
    }
    const { dialer } = link
    const acceptor = new SimEndpoint(this, backward, {
      name: `${dialer.name}<`,
      host: listener.host,
      remote: link.dialerNode
    })
    link.acceptor = acceptor
    this.#links.add(link)
    acceptor.join(dialer)
    listener.accept(acceptor)
  }

  #linksOf(node: string): Link[] {
    return [...this.#links].filter(
      ({ dialerNode, acceptorNode }) => dialerNode === node || acceptorNode === node
    )
  }

  #linksBetween(a: string, b: string): Link[] {
    return [...this.#links].filter(
      ({ dialerNode, acceptorNode }) =>
        (dialerNode === a && acceptorNode === b) || (dialerNode === b && acceptorNode === a)
    )
  }
}
