import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { closeSync, mkdirSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { AnnealClient } from '../../../client/index.ts'
import { freePorts } from '../harness/free-ports.ts'
import { rootToken } from '../harness/root-token.ts'
import { ServerProcess, type ServerSettings } from '../harness/server-process.ts'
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
const restartDelayMs = 10_000

/**
 * A process of the unpacked archive. It uses the archive's Node.js, logs straight to a file, and has its own process
 * group, so that Ctrl-C leaves it running for the final checks.
 */
class ArchiveProcess extends ServerProcess {
  readonly #logFile: string

  constructor(settings: ServerSettings, folder: string) {
    super(settings, join(folder, 'work/bin/anneal'))
    this.#logFile = join(folder, `${settings.id}.log`)
  }

  protected override launch(
    args: readonly string[],
    env: Readonly<Record<string, string>>
  ): ChildProcess {
    const log = openSync(this.#logFile, 'a')
    const child = spawn(this.program, args, {
      env: { PATH: process.env['PATH'], ...env },
      detached: true,
      stdio: ['pipe', log, log]
    })
    closeSync(log)
    return child
  }
}

/** A node of the long run. If its process ends by itself, that is a problem, and the process is started again. */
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
  readonly #process: ServerProcess
  readonly #journal: SoakJournal
  #isWanted = false

  constructor(process: ServerProcess, redisPort: number, journal: SoakJournal) {
    this.id = process.id
    this.url = process.url
    this.redisPort = redisPort
    this.data = process.settings.data
    this.client = new AnnealClient({
      nodes: [this.url],
      token: rootToken,
      timeoutMs: 60_000,
      ringAware: false
    })
    this.#process = process
    this.#journal = journal
  }

  get pid(): number | undefined {
    return this.#process.isRunning ? this.#process.pid : undefined
  }

  /** Starts the process unless it runs. */
  start(): void {
    this.#isWanted = true
    if (this.#process.isRunning) return
    this.#process.spawn()
    void this.#process.ended.then((ending) => {
      if (!this.#isWanted) return
      this.#journal.event('problem', `${this.id} ended by itself with ${ending}`)
      setTimeout(() => this.#isWanted && this.start(), restartDelayMs)
    })
  }

  signal(signal: NodeJS.Signals): void {
    this.#process.signal(signal)
  }

  /** Resolves when the process is gone. It is killed if it takes two minutes to stop. */
  async end(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#isWanted = false
    const timer = setTimeout(() => {
      this.#journal.event('problem', `${this.id} did not stop within two minutes of ${signal}`)
      this.signal('SIGKILL')
    }, stopMsMax)
    await this.#process.end(signal)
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
  const seeds = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const set = [
    ...settings,
    `http.auth.rootTokenFile=${tokenFile}`,
    `backup.target=${backups}`,
    `backup.intervalMs=${Math.round(backupSeconds * 1000)}`
  ]
  const create = async (index: number) => {
    const id = `n${index + 1}`
    const [httpPort = 0, redisPort = 0] = await freePorts(2)
    const server = {
      id,
      data: join(folder, 'work', id),
      http: `127.0.0.1:${httpPort}`,
      peer: seeds[index] ?? '',
      redis: `127.0.0.1:${redisPort}`,
      seeds,
      set
    }
    return new SoakNode(new ArchiveProcess(server, folder), redisPort, journal)
  }
  return { nodes: [await create(0), await create(1), await create(2)], backups }
}
