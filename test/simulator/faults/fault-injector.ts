import { sessionMethod } from '../../../server/peers/requests.ts'
import { keyOf, newRow } from '../../storage/open-store.ts'
import { drawSettings, type LifeParameters } from '../life-parameters.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import { decodeSent } from '../world/sent-messages.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { DiskImage } from '../world/sim-disk.ts'
import type { MessageOrigin } from '../world/sim-endpoint.ts'
import type { SimNode } from '../world/sim-node.ts'
import { Clones } from './clones.ts'
import { keyLogFaults, strikeKeyLog } from './key-log-faults.ts'
import { WrongClocks } from './wrong-clocks.ts'

/** An injected fault, as shown in the report. */
export interface FaultEvent {
  readonly atMs: number
  readonly text: string
}

const supervisedChecks = 30
/** The rate at which connections are closed or forgotten, in a life that loses messages. */
const connectionFaultsPerMinute = 6
const mebi = 1024 * 1024
/** Levels of free space at which a node accepts only deletes, or only its own system rows. */
const forDeletesBytes = 100 * mebi
const forNotesBytes = 20 * mebi

/** Injects faults at the rates of a life until `heal` is called. */
export class FaultInjector {
  readonly events: FaultEvent[] = []
  readonly #cluster: SimCluster
  readonly #parameters: LifeParameters
  readonly #random: SeededRandom
  readonly #settings: SeededRandom
  readonly #space: SeededRandom
  readonly #calls: SeededRandom
  readonly #victim: SimNode
  #oldImage: DiskImage | null = null
  /** False while the clients must not see any failure. */
  hasStarted = false
  #stopped = false
  /** A disk has lost data that was synced. */
  lostSynced = false
  /** The victim has lost no data after this time. */
  lastLossMs = 0
  readonly clocks: WrongClocks
  readonly clones: Clones
  /** The number of silently corrupted rows. */
  tampered = 0
  /** How often each side of a row stream was crashed. */
  readonly streamCrashes = { source: 0, receiver: 0 }

  constructor(cluster: SimCluster, parameters: LifeParameters) {
    this.#cluster = cluster
    this.#parameters = parameters
    this.#random = cluster.random.fork('faults')
    this.#settings = cluster.random.fork('settings')
    this.#space = cluster.random.fork('space')
    this.#calls = cluster.random.fork('calls')
    this.#victim = this.#random.pick(cluster.nodes)
    this.clocks = new WrongClocks(cluster, parameters, (text) => this.note(text))
    // A clone would inherit the corrupted rows, and only the victim may have any.
    const isSource = (host: SimNode) => host !== this.#victim || this.tampered === 0
    this.clones = new Clones(cluster, parameters, isSource, (text) => this.note(text))
  }

  /** The only node whose disk loses synced data. A lost disk takes the other processes of its host along. */
  get victim(): SimNode {
    return this.#victim
  }

  start(): void {
    const { faults, loseProbability } = this.#parameters
    const { pausesPerMinute, scarcePerMinute } = this.#parameters
    this.hasStarted = true
    this.#cluster.network.faults.lose = loseProbability
    if (this.#parameters.streamCrashProbability > 0) this.#interruptStreams()
    this.#repeat(faults.crash, () => this.#crash(this.#anyNode()))
    if (this.#parameters.sharedHosts > 0) {
      this.#repeat(faults.crash / 2, () => this.#crashHost())
      this.#repeat(faults.split, () => this.#cutHost())
    }
    this.#repeat(faults.restart, () => this.#restart(this.#anyNode()))
    this.#repeat(faults.cut, () => this.#cut())
    this.#repeat(faults.split, () => this.#split())
    this.#repeat(faults.clog, () => this.#clog())
    this.#repeat(faults.clockJump, () => this.clocks.strike())
    this.#repeat(faults.diskError, () => this.#breakDisk())
    this.#repeat(faults.diskFull, () => this.#fillDisk())
    this.#repeat(faults.lossy, () => this.#isolateAndForget())
    this.#repeat(scarcePerMinute, () => this.#fillSome(), this.#space)
    this.#repeat(this.#parameters.incarnationsPerMinute, () => this.#renewIncarnation())
    this.#harmKeyLogs()
    if (loseProbability > 0) this.#harmConnections()
    this.#repeat(pausesPerMinute, () => this.#pause(this.#anyNode()))
    if (this.#parameters.replicas.length > 1 || this.#parameters.changesRegions)
      this.#repeat(this.#parameters.regionCutsPerMinute, () => this.#cutRegion())
  }

  /** Ends all faults and starts every node that is down. */
  heal(): void {
    this.#stopped = true
    const { network, nodes } = this.#cluster
    network.faults.lose = 0
    network.healAll()
    this.clocks.heal()
    for (const a of nodes) {
      a.resume()
      a.disk.heal()
      for (const b of nodes) if (a !== b) network.setLatency(a.id, b.id, this.#latency(1))
    }
    this.#supervise(supervisedChecks)
  }

  /** Restarts stopped nodes repeatedly, because an earlier disk error may still stop one. */
  #supervise(checks: number): void {
    for (const node of this.#cluster.nodes) void node.start()
    if (checks > 0) this.#after(1000, 1000, () => this.#supervise(checks - 1))
  }

  #repeat(perMinute: number, act: () => void, random = this.#random): void {
    if (perMinute === 0) return
    const meanMs = 60_000 / perMinute
    const again = () => {
      this.#cluster.time.schedule(
        () => {
          if (this.#stopped) return
          act()
          again()
        },
        -Math.log(1 - random.fraction()) * meanMs
      )
    }
    again()
  }

  #after(minMs: number, maxMs: number, act: () => void): void {
    this.#cluster.time.schedule(act, this.#random.between(minMs, maxMs))
  }

  #crash(node: SimNode): void {
    if (node.state === 'down') return
    this.note(`${node.id} crashes`)
    if (this.clocks.mayReboot(node)) node.reboot()
    else node.crash()
    this.#startLater(node)
  }

  crashVictim(): void {
    this.#crash(this.#victim)
  }

  /** Draws a delay that usually ends within an administrative call, which takes a few round trips and syncs. */
  momentInCall(): number {
    return this.#calls.between(0, 5 * (this.#parameters.latencyMaxMs + 3))
  }

  /**
   * In a life with crashes, sometimes kills a node inside the administrative call that it begins now. The node is cut off
   * first, so its last messages are lost while its last writes reach the disk.
   */
  interrupt(node: SimNode): void {
    if (this.#parameters.faults.crash === 0 || !this.#calls.chance(0.3)) return
    const { network, nodes, time } = this.#cluster
    const others = nodes.filter((other) => other !== node)
    time.schedule(() => {
      if (this.#stopped || node.state !== 'up') return
      this.note(`${node.id} crashes inside a call`)
      for (const { id } of others) network.cut(node.id, id)
      time.schedule(
        () => {
          node.crash()
          for (const { id } of others) network.heal(node.id, id)
          time.schedule(() => void node.start(), this.#calls.between(50, 5000))
        },
        this.#calls.between(0, 10)
      )
    }, this.momentInCall())
  }

  /** A stream lasts for a few round trips, so a crash at a random time would hardly ever meet one. */
  #interruptStreams(): void {
    const { network, nodes } = this.#cluster
    const { streamCrashProbability, latencyMaxMs, diskMaxMs } = this.#parameters
    network.onReceive = (receiver, source, message, about) => {
      if (!pullsRows(message, about) || !this.#random.chance(streamCrashProbability)) return
      const side = this.#random.pick(['source', 'receiver'] as const)
      const node = nodes.find(({ id }) => id === { source, receiver }[side])
      this.#after(0, latencyMaxMs + 2 * diskMaxMs, () => {
        if (this.#stopped || node?.state !== 'up') return
        this.note(`the stream from ${source} to ${receiver} is interrupted`)
        this.streamCrashes[side]++
        this.#crash(node)
      })
    }
  }

  /** Closes some connections or forgets them, while new ones work. */
  #harmConnections(): void {
    const { network } = this.#cluster
    const random = this.#cluster.random.fork('connections')
    const strike = () => {
      const [share, forgets] = [random.pick([0.1, 0.5, 1]), random.chance(0.2)]
      const links = network.links.filter(() => random.chance(share))
      this.note(`${links.length} connections are ${forgets ? 'forgotten' : 'closed'}`)
      for (const link of links) {
        if (forgets) network.forgetLink(link)
        else network.closeLink(link)
      }
    }
    this.#repeat(connectionFaultsPerMinute, strike, random)
  }

  /** The log of any node may go wrong, because no promise depends on one. */
  #harmKeyLogs(): void {
    const random = this.#cluster.random.fork('key logs')
    const strike = () => {
      const [node, fault] = [random.pick(this.#cluster.nodes), random.pick(keyLogFaults)]
      this.note(`the key log of ${node.id} is ${fault}`)
      strikeKeyLog(node, fault, random)
    }
    this.#repeat(this.#parameters.keyLogFaultsPerMinute, strike, random)
  }

  #crashHost(): void {
    for (const node of this.#cluster.processesBeside(this.#anyNode())) this.#crash(node)
  }

  #cutHost(): void {
    const inside = this.#cluster.processesBeside(this.#anyNode())
    this.note(`the host of ${names(inside)} is cut off`)
    this.cutBetween(
      inside,
      this.#cluster.nodes.filter((node) => !inside.includes(node))
    )
  }

  /** The processes of a host share its disk. */
  #loseDisk(): void {
    this.lostSynced = true
    for (const node of this.#cluster.processesBeside(this.#victim)) {
      this.note(`${node.id} loses its disk`)
      node.crash()
      node.replaceDisk(new Map())
      this.clones.afterWipe(node)
      this.#startLater(node)
    }
  }

  /** Leaves the same trace in the reports as a write and a restart, at a fraction of the cost. */
  #renewIncarnation(): void {
    const store = this.#anyNode().node?.store
    store?.dotGenerator.generateDot(keyOf('unused'), newRow)
    store?.dotGenerator.renew()
  }

  #startLater(node: SimNode): void {
    if (this.#settings.chance(this.#parameters.changedSettings)) {
      const settings = drawSettings(this.#settings, this.#parameters)
      this.note(`${node.id} will start with ${settings.join(' ')}`)
      node.changeSettings(settings)
    }
    this.#after(50, 20_000, () => void node.start())
  }

  #pause(node: SimNode): void {
    if (node.state !== 'up' || node.isPaused) return
    this.note(`${node.id} is paused`)
    const { lives } = node
    node.pause()
    this.#after(200, 20_000, () => {
      if (node.lives === lives) node.resume()
    })
  }

  #restart(node: SimNode): void {
    if (node.state !== 'up' || node.isPaused) return
    this.note(`${node.id} stops gracefully`)
    void node.stop().then(() => this.#startLater(node))
  }

  #cut(): void {
    const a = this.#anyNode()
    const b = this.#anyNode()
    if (a === b) return
    const { network } = this.#cluster
    const oneWay = this.#random.chance(0.4)
    this.note(
      oneWay
        ? `the link from ${a.id} to ${b.id} is cut one way`
        : `the link between ${a.id} and ${b.id} is cut`
    )
    if (oneWay) network.cutOneWay(a.id, b.id)
    else network.cut(a.id, b.id)
    this.#after(200, 30_000, () => network.heal(a.id, b.id))
  }

  /** Splits the network in two, sometimes with a bridge node that reaches both sides. */
  #split(): void {
    const { nodes } = this.#cluster
    const bridge = this.#random.chance(0.3) ? this.#anyNode() : null
    const left = nodes.filter((node) => node !== bridge && this.#random.chance(0.5))
    const right = nodes.filter((node) => node !== bridge && !left.includes(node))
    this.note(
      `split into ${names(left)} and ${names(right)}${bridge ? `, ${bridge.id} between` : ''}`
    )
    this.cutBetween(left, right)
  }

  #cutRegion(): void {
    const { region } = this.#anyNode()
    const { nodes } = this.#cluster
    this.note(`region ${region} is cut off`)
    this.cutBetween(
      nodes.filter((node) => node.region === region),
      nodes.filter((node) => node.region !== region)
    )
  }

  /** Cuts all links between the two sides for a while. */
  cutBetween(left: readonly SimNode[], right: readonly SimNode[]): void {
    const { network } = this.#cluster
    const pairs = left.flatMap((a) => right.map((b) => [a.id, b.id] as const))
    for (const [a, b] of pairs) network.cut(a, b)
    this.#after(500, 30_000, () => {
      for (const [a, b] of pairs) network.heal(a, b)
    })
  }

  #clog(): void {
    const a = this.#anyNode()
    const b = this.#anyNode()
    if (a === b) return
    this.note(`the link between ${a.id} and ${b.id} is congested`)
    this.#cluster.network.setLatency(a.id, b.id, this.#latency(50))
    this.#after(500, 20_000, () => this.#cluster.network.setLatency(a.id, b.id, this.#latency(1)))
  }

  #latency(factor: number) {
    const maxMs = this.#parameters.latencyMaxMs * factor
    return { minMs: Math.min(0.2, maxMs / 10), maxMs }
  }

  #breakDisk(): void {
    const node = this.#anyNode()
    if (node.state !== 'up') return
    this.note(`the next batch of ${node.id} fails`)
    node.disk.failNextBatch()
    this.#restartWhenDown(node)
  }

  #fillDisk(): void {
    const node = this.#anyNode()
    if (node.state !== 'up') return
    this.note(`the disk of ${node.id} is full`)
    node.disk.setFull(true)
    this.#after(1000, 20_000, () => {
      node.disk.setFull(false)
      this.#restartWhenDown(node)
    })
  }

  /** Fills some disks until they refuse values. Most of them still accept deletes. */
  #fillSome(): void {
    const random = this.#space
    const filled = this.#cluster.nodes.filter(() => random.chance(0.5))
    this.note(`the disks of ${names(filled)} are nearly full`)
    for (const { disk } of filled) {
      disk.freeBytes = random.pick([
        forDeletesBytes,
        forDeletesBytes,
        forDeletesBytes,
        forNotesBytes
      ])
    }
    this.#cluster.time.schedule(
      () => {
        for (const { disk } of filled) disk.empty()
      },
      random.between(2000, 30_000)
    )
  }

  /** Restarts a node after it exits, as a supervisor would. */
  #restartWhenDown(node: SimNode): void {
    this.#after(1000, 5000, () => {
      if (this.#stopped) return
      if (node.state === 'down') void node.start()
      else if (node.state === 'up') this.#restartWhenDown(node)
    })
  }

  /** A victim that is cut off before it loses its disk takes the only copies of some writes along. */
  #isolateAndForget(): void {
    const { lossyFault, faults } = this.#parameters
    if (lossyFault !== 'lostDisk' || faults.split === 0) return this.#forget()
    this.note(`${this.#victim.id} is cut off`)
    this.cutBetween(
      [this.#victim],
      this.#cluster.nodes.filter((node) => node !== this.#victim)
    )
    this.#after(0, 8000, () => this.#stopped || this.#forget())
  }

  /** Makes the victim lose synced data. */
  #forget(): void {
    this.lastLossMs = this.#cluster.time.nowMs
    const victim = this.#victim
    switch (this.#parameters.lossyFault) {
      case 'none':
        return
      case 'forget':
        return this.#tamper('forget', 'is forgotten')
      case 'flip':
        return this.#tamper('flip', 'is damaged')
      case 'rot':
        return this.#tamper('old', 'is rolled back')
      case 'shortLog':
        return this.#shortenLogInOutage(victim)
      case 'lostDisk':
        return this.#loseDisk()
      case 'oldDisk':
        return this.#oldDisk(victim, 'an old copy of its disk', (image) =>
          this.#random.chance(0.5) ? victim.rollBackDisk(image) : victim.replaceDisk(image)
        )
      case 'salvage':
        return this.#oldDisk(victim, 'a salvaged disk', (image) => {
          this.tampered++
          victim.salvageDisk(image)
        })
    }
  }

  /** One node misses writes. It returns when the victim has lost them from its log, and another node is down. */
  #shortenLogInOutage(victim: SimNode): void {
    const others = this.#cluster.nodes.filter((node) => node !== victim)
    if (victim.state !== 'up' || others.length === 0) return
    const absent = this.#random.pick(others)
    const holder = others.find((node) => node !== absent) ?? absent
    const { lives, disk } = victim
    const keptBatches = this.#random.chance(0.8) ? disk.logLength : 0
    this.#crash(absent)
    this.#after(1000, 5000, () => {
      if (this.#stopped || victim.lives !== lives) return
      this.#crash(holder)
      this.#shortenLog(victim, keptBatches)
      for (const node of [absent, victim]) void node.start()
    })
  }

  /** The victim crashes, and loses the end or the middle of its log. */
  #shortenLog(victim: SimNode, keptBatches: number): void {
    this.#crash(victim)
    const { logLength } = victim.disk
    if (logLength === keptBatches) return
    const from = keptBatches + this.#random.int(logLength - keptBatches)
    const to = this.#random.chance(0.5) ? logLength : from + 1 + this.#random.int(logLength - from)
    this.note(`the log of ${victim.id} loses the batches ${from + 1} to ${to} of ${logLength}`)
    this.lostSynced = true
    this.tampered++
    this.lastLossMs = this.#cluster.time.nowMs
    victim.disk.loseBatches(from, to)
  }

  #tamper(how: 'forget' | 'flip' | 'old', what: string): void {
    this.noteTampering(`a row ${what}`)
    this.#victim.disk.tamper(how)
  }

  /** Call it before a row of the victim is corrupted. */
  noteTampering(what: string): void {
    this.lastLossMs = this.#cluster.time.nowMs
    this.note(`on ${this.#victim.id}, ${what}`)
    this.lostSynced = true
    this.tampered++
  }

  #oldDisk(victim: SimNode, what: string, replace: (image: DiskImage) => void): void {
    if (this.#oldImage === null) {
      this.note(`the disk of ${victim.id} is copied`)
      this.#oldImage = victim.disk.copy()
      return
    }
    this.note(`${victim.id} restarts with ${what}`)
    this.lostSynced = true
    victim.crash()
    replace(this.#oldImage)
    this.#oldImage = null
    this.#startLater(victim)
  }

  #anyNode(): SimNode {
    return this.#random.pick(this.#cluster.nodes)
  }

  note(text: string): void {
    this.events.push({ atMs: this.#cluster.time.nowMs, text })
  }
}

function pullsRows(message: Uint8Array, about: MessageOrigin | null): boolean {
  if (about?.method !== sessionMethod || about.sender !== 'client') return false
  return decodeSent(sessionMethod.input, message).step.case === 'fill'
}

function names(nodes: readonly SimNode[]): string {
  return nodes.length === 0 ? 'no node' : nodes.map(({ id }) => id).join(' ')
}
