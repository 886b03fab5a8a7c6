import { type ChildProcess, spawn } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { withAnyPorts } from '../../../server/process/any-port.ts'
import { runCommand } from '../../support/run-command.ts'
import { keysPerBatch } from '../batch-fill.ts'
import type { Watcher } from '../cluster.ts'
import type { GoGenerator } from './go-generator.ts'
import {
  type ComparedWorkload,
  type CompareOptions,
  comparedWorkloads,
  loadShapeOf,
  type Store
} from './store.ts'

/** The addresses of one server. Valkey needs no `peer`. */
type Addresses = { readonly client: string; readonly peer: string }

interface Kind {
  readonly id: 'etcd' | 'valkey'
  readonly name: string
  readonly workloads: readonly ComparedWorkload[]
  /** Returns the arguments of the server `own`, which keeps its data in `folder`. */
  readonly argumentsOf: (own: Addresses, all: readonly Addresses[], folder: string) => string[]
}

const etcd: Kind = {
  id: 'etcd',
  name: 'etcd',
  workloads: comparedWorkloads,
  argumentsOf: ({ client, peer }, all, folder) => [
    `--name=${peer}`,
    `--data-dir=${join(folder, 'data')}`,
    `--listen-client-urls=http://${client}`,
    `--advertise-client-urls=http://${client}`,
    `--listen-peer-urls=http://${peer}`,
    `--initial-advertise-peer-urls=http://${peer}`,
    `--initial-cluster=${all.map((member) => `${member.peer}=http://${member.peer}`).join(',')}`,
    `--quota-backend-bytes=${8 * 1024 ** 3}`
  ]
}

const valkey: Kind = {
  id: 'valkey',
  name: 'Valkey',
  // The clients for Node.js share one connection among all requests, which WAITAOF would block.
  workloads: comparedWorkloads.filter((workload) => !workload.startsWith('node-')),
  argumentsOf(own, [primary = own], folder) {
    const [bind = '', port = ''] = own.client.split(':')
    const settings = {
      bind,
      port,
      dir: folder,
      save: '',
      appendonly: 'yes',
      appendfsync: 'always',
      // A rewrite of the log runs in a child process, whose CPU time would not be counted.
      'auto-aof-rewrite-percentage': '0',
      'repl-diskless-sync-delay': '0'
    }
    return [
      ...Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]),
      ...(own === primary ? [] : ['--replicaof', ...primary.client.split(':')])
    ]
  }
}

export interface OtherStores {
  readonly stores: Store[]
  /** The first line of each store's `--version`, by the name of the store. */
  readonly versions: Record<string, string>
  /** The reason why a store is not measured, by its name. */
  readonly skipped: Record<string, string>
}

/** Runs `work` on etcd and Valkey, and then stops them. They keep their data in `folder`. A store that lacks a program is skipped. */
export async function withOtherStores<T>(
  options: CompareOptions,
  folder: string,
  generator: GoGenerator,
  { progress, signal }: Watcher,
  work: (others: OtherStores) => Promise<T>
): Promise<T> {
  const servers: Server[] = []
  const killAll = () => Promise.all(servers.map((server) => server.kill()))
  process.on('exit', killAll)
  try {
    const others: OtherStores = { stores: [], versions: {}, skipped: {} }
    for (const kind of [etcd, valkey]) {
      const program = options[kind.id]
      const output = await runCommand(program, '--version').catch(() => null)
      if (output === null) {
        const reason = `the program ${program} cannot be run; install it or name it with --${kind.id}`
        others.skipped[kind.name] = reason
        progress(`skipping ${kind.name}: ${reason}`)
        continue
      }
      others.versions[kind.name] = output.split('\n')[0] ?? ''
      progress(`starting 3 processes of ${kind.name}`)
      const own = await startServers(kind, program, folder)
      servers.push(...own)
      others.stores.push(await connect(kind, own, options, generator, signal))
    }
    return await work(others)
  } finally {
    await killAll()
    process.off('exit', killAll)
  }
}

/** Starts three members of etcd, which keep their data in `folder`. The caller must kill them. */
export function startEtcd(program: string, folder: string): Promise<Server[]> {
  return startServers(etcd, program, folder)
}

async function startServers(kind: Kind, program: string, parent: string): Promise<Server[]> {
  const free = await withAnyPorts(Array(6).fill('127.0.0.1:0'))
  const all = [0, 2, 4].map((i) => ({ client: free[i] ?? '', peer: free[i + 1] ?? '' }))
  return all.map((own, index) => {
    const folder = join(parent, `${kind.id}-${index + 1}`)
    mkdirSync(folder)
    return new Server(program, kind.argumentsOf(own, all, folder), own.client)
  })
}

/** Waits until the servers accept a write. */
async function connect(
  { id, name, workloads }: Kind,
  servers: readonly Server[],
  options: CompareOptions,
  generator: GoGenerator,
  signal: AbortSignal
): Promise<Store> {
  const { keys, valueBytes, connections: inFlight } = options
  const addresses = servers.map(({ address }) => address)
  const pids = servers.map(({ pid }) => pid)
  const sizes = { keys, keysPerBatch: keysPerBatch(options), valueBytes, inFlight }
  const plan = { store: id, addresses, seed: 0, ...sizes }
  const assertRunning = (): void => {
    for (const server of servers) server.assertRunning()
  }
  await waitFor(`${name} to become ready`, signal, async () => {
    assertRunning()
    return (await generator.run({ ...plan, operation: 'ready' }).catch(() => null)) !== null
  })
  return {
    name,
    pids,
    workloads,
    preload: async () => void (await generator.run({ ...plan, operation: 'preload' })),
    run: ({ workload, turn, ...run }) =>
      generator
        .measure(
          { ...plan, ...run, ...loadShapeOf(workload, options), seed: turn, operation: workload },
          pids
        )
        .finally(assertRunning),
    readCounter: async () => (await generator.run({ ...plan, operation: 'counter' })).counter
  }
}

const outputCharsMax = 2000

/** A process of another store. */
export class Server {
  readonly address: string
  readonly #child: ChildProcess
  readonly #closed: Promise<unknown>
  #output = ''

  constructor(program: string, args: readonly string[], address: string) {
    const child = spawn(program, args)
    const remember = (text: unknown): void => {
      this.#output = `${this.#output}${text}`.slice(-outputCharsMax)
    }
    for (const stream of [child.stdout, child.stderr]) stream.on('data', remember)
    this.address = address
    this.#child = child.on('error', remember)
    this.#closed = new Promise((resolve) => child.once('close', resolve))
  }

  get pid(): number {
    return this.#child.pid ?? 0
  }

  assertRunning(): void {
    const { exitCode, signalCode, spawnfile } = this.#child
    if (exitCode === null && signalCode === null) return
    const how = signalCode ?? `exit code ${exitCode}`
    throw new Error(`${spawnfile} ended with ${how}; its last output:\n${this.#output}`)
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#closed
  }
}
