import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface, type Interface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { runCommand } from '../../../support/run-command.ts'

const switchProgram = fileURLToPath(new URL('./ethernet_switch.py', import.meta.url))
const httpPort = 8801
const peerPort = 9801
const ethernetHeaderBytes = 14

/** One direction between two sites, counted from 1. */
export type Path = readonly [from: number, to: number]

export interface NetworkRules {
  readonly cut?: readonly Path[]
  readonly slow?: readonly Path[]
  /** The delay, jitter and loss probability of slow links. */
  readonly delayMs?: number
  readonly jitterMs?: number
  readonly loss?: number
  /** Whether jitter may change the order. */
  readonly reorders?: boolean
  /** The rate of slow links per direction. Frames that would queue longer are dropped. */
  readonly bytesPerSecond?: number
  readonly queueMs?: number
  /** Slow links drop larger frames. A full frame has 1,514 bytes. */
  readonly frameBytesMax?: number
}

/**
 * Connects sites through a switch that this process controls. A site is a network namespace with one or more nodes.
 * Clients reach each site by a link of its own, so they are never cut off, delayed or counted.
 */
export class Network {
  readonly #switch: ChildProcess
  readonly #lines: Interface
  /** Rejects when the switch exits. */
  readonly #ended: Promise<never>

  private constructor(child: ChildProcess, lines: Interface) {
    this.#switch = child
    this.#lines = lines
    this.#ended = once(child, 'close').then(() => {
      throw new Error('the switch has ended')
    })
    this.#ended.catch(() => {})
  }

  static async create(sites: number): Promise<Network> {
    const numbers = Array.from({ length: sites }, (_, index) => index + 1)
    const devices = numbers.map(deviceOf)
    const child = spawn('python3', [switchProgram, ...devices], {
      stdio: ['pipe', 'pipe', 'inherit']
    })
    const network = new Network(child, createInterface({ input: child.stdout }))
    await network.#confirmed()
    for (const number of numbers) {
      const name = namespaceOf(number)
      await runCommand('ip', 'netns', 'add', name)
      await runCommand('ip', 'link', 'set', deviceOf(number), 'netns', name)
      await configure(['-n', name], deviceOf(number), peerHostOf(number))
      const [outside, inside] = [`clients${number}`, 'clients']
      await runCommand(
        'ip',
        'link',
        'add',
        outside,
        'type',
        'veth',
        'peer',
        'name',
        inside,
        'netns',
        name
      )
      await configure([], outside, `10.77.${number}.254`)
      await configure(['-n', name], inside, httpHostOf(number))
      await runCommand('ip', '-n', name, 'link', 'set', 'lo', 'up')
    }
    return network
  }

  /** Replaces all rules, and resolves once they hold. */
  async set(rules: NetworkRules): Promise<void> {
    this.#switch.stdin?.write(`${JSON.stringify(rules)}\n`)
    await this.#confirmed()
  }

  /** The IP packets that a site has sent to the others and their bytes, as the kernel counts them. */
  async sentBy(site: number): Promise<{ readonly packets: number; readonly bytes: number }> {
    const show = ['-json', '-stats', 'link', 'show', deviceOf(site)]
    const [{ stats64 }] = JSON.parse(await runCommand('ip', '-n', namespaceOf(site), ...show))
    const { packets, bytes } = stats64.tx
    return { packets, bytes: bytes - packets * ethernetHeaderBytes }
  }

  async remove(sites: number): Promise<void> {
    this.#switch.stdin?.end()
    await this.#ended.catch(() => {})
    for (let number = 1; number <= sites; number++) {
      // The kernel removes the devices of a namespace some time later, and the next network needs the name.
      await runCommand('ip', 'link', 'delete', `clients${number}`)
      await runCommand('ip', 'netns', 'delete', namespaceOf(number))
    }
  }

  async #confirmed(): Promise<void> {
    await Promise.race([once(this.#lines, 'line'), this.#ended])
  }
}

/** The command that starts a process in the namespace of this site. */
export function launcherIn(site: number): readonly string[] {
  return ['ip', 'netns', 'exec', namespaceOf(site)]
}

/** The addresses of one of a site's nodes, counted from 0. */
export function addressesIn(site: number, node = 0): Readonly<Record<'http' | 'peer', string>> {
  return {
    http: `${httpHostOf(site)}:${httpPort + node}`,
    peer: `${peerHostOf(site)}:${peerPort + node}`
  }
}

function peerHostOf(site: number): string {
  return `10.77.0.${site}`
}

function httpHostOf(site: number): string {
  return `10.77.${site}.1`
}

async function configure(where: readonly string[], device: string, host: string): Promise<void> {
  await runCommand('ip', ...where, 'address', 'add', `${host}/24`, 'dev', device)
  await runCommand('ip', ...where, 'link', 'set', device, 'up')
}

function namespaceOf(site: number): string {
  return `anneal-n${site}`
}

function deviceOf(site: number): string {
  return `anneal${site}`
}
