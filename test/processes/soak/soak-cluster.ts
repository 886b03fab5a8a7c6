import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { closeSync, mkdirSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { AnnealClient } from '../../../client/index.ts'
import { freePorts } from '../harness/free-ports.ts'
import { rootToken } from '../harness/root-token.ts'
import type { SoakJournal } from './journal.ts'

/** Small caches and a short grace period fill within minutes, so that any later growth is a leak. */
const settings = [
  'cluster.expectedNodes=3',
  'cluster.partitions=64',
  'storage.memory=256MiB',
  'storage.rowCacheBytes=2MiB',
  'storage.writeBufferBytes=512KiB',
  'tombstones.graceMs=60000',
  'repair.intervalMs=20000',
  'backup.keep=3',
  // On a busy machine, repair and backups would otherwise yield to the clients.
  'repair.latencyTargetMs=5000',
  'http.defaultTimeoutMs=10000'
]
const stopMsMax = 120_000

/**
 * A node that runs from the unpacked archive. Unlike a `ServerProcess`, it uses the archive's Node.js, logs straight to a
 * file, and has its own process group, so that Ctrl-C leaves it running for the final checks.
 */
export class SoakNode {
  readonly id: string
  readonly url: string
  readonly redisPort: number
  readonly data: string
  readonly client: AnnealClient
  /** Whether the clients use this node. */
  isInService = true
  /** True from the start of a fault until the node serves again. */
  isDisturbed = false
  readonly #command: readonly string[]
  readonly #logFile: string
  readonly #journal: SoakJournal
  #child: ChildProcess | null = null
  #ended: Promise<void> = Promise.resolve()
  #isWanted = false

  constructor(
    id: string,
    ports: { http: number; peer: number; redis: number },
    folder: string,
    flags: readonly string[],
    journal: SoakJournal
  ) {
    this.id = id
    this.url = `http://127.0.0.1:${ports.http}`
    this.redisPort = ports.redis
    this.data = join(folder, 'work', id)
    this.client = new AnnealClient({ nodes: [this.url], token: rootToken, timeoutMs: 60_000 })
    const listen = Object.entries(ports).map(([name, port]) => `--${name}=127.0.0.1:${port}`)
    const program = join(folder, 'work/bin/anneal')
    this.#command = [program, 'start', '--id', id, '--data', this.data, ...listen, ...flags]
    this.#logFile = join(folder, `${id}.log`)
    this.#journal = journal
  }

  get pid(): number | undefined {
    return this.#child?.pid
  }

  /** Starts the process unless it runs. If it ends by itself, that is a problem, and it is started again. */
  start(): void {
    this.#isWanted = true
    if (this.#child !== null) return
    const [program = '', ...args] = this.#command
    const log = openSync(this.#logFile, 'a')
    // The pipe stops the node if this process dies.
    const env = { PATH: process.env['PATH'], ANNEAL_PARENT_PIPE: '1' }
    const child = spawn(program, args, { env, detached: true, stdio: ['pipe', log, log] })
    closeSync(log)
    this.#child = child
    child.on('error', (error) => this.#journal.event('note', `${this.id}: ${error}`))
    this.#ended = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        this.#child = null
        resolve()
        if (!this.#isWanted) return
        this.#journal.event('problem', `${this.id} ended by itself with ${signal ?? code}`)
        setTimeout(() => this.#isWanted && this.start(), 10_000)
      })
    })
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal)
  }

  /** Resolves when the process is gone. It is killed if it takes two minutes to stop. */
  async end(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#isWanted = false
    this.signal(signal)
    const timer = setTimeout(() => {
      this.#journal.event('problem', `${this.id} did not stop within two minutes of ${signal}`)
      this.signal('SIGKILL')
    }, stopMsMax)
    await this.#ended
    clearTimeout(timer)
  }

  /** Rejects unless the node serves requests and reaches a majority. */
  async assertReady(): Promise<void> {
    const answer = await fetch(`${this.url}/readyz?quorum`, { signal: AbortSignal.timeout(10_000) })
    const text = await answer.text()
    if (!answer.ok) throw new Error(`${this.id} is not ready: ${text}`)
  }
}

export interface SoakCluster {
  /** The first node is never disturbed, because a restart would hide its leaks. */
  readonly nodes: readonly [SoakNode, SoakNode, SoakNode]
  readonly backups: string
}

/** Unpacks the archive into `work` in the folder, and returns three nodes that are not started yet. */
export async function installCluster(
  archive: string,
  folder: string,
  backupSeconds: number,
  journal: SoakJournal
): Promise<SoakCluster> {
  const backups = join(folder, 'work/backups')
  const tokenFile = join(folder, 'work/root-token')
  mkdirSync(backups, { recursive: true })
  execFileSync('tar', ['-xzf', archive, '--strip-components=1', '-C', join(folder, 'work')])
  writeFileSync(tokenFile, rootToken)
  const peers = await freePorts(3)
  const flags = [
    ...settings,
    `seeds=${peers.map((port) => `127.0.0.1:${port}`)}`,
    `http.auth.rootTokenFile=${tokenFile}`,
    `backup.target=${backups}`,
    `backup.intervalMs=${Math.round(backupSeconds * 1000)}`
  ].flatMap((setting) => ['--set', setting])
  const create = async (index: number) => {
    const [http = 0, redis = 0] = await freePorts(2)
    const ports = { http, peer: peers[index] ?? 0, redis }
    return new SoakNode(`n${index + 1}`, ports, folder, flags, journal)
  }
  return { nodes: [await create(0), await create(1), await create(2)], backups }
}
