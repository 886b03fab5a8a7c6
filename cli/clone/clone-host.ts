/** The action of `anneal clone`. See docs/internals/storage.md#clones. */

import { existsSync } from 'node:fs'
import { AnnealClientError } from '../../client/index.ts'
import { messageOf } from '../../core/errors.ts'
import { featureLevelProblem } from '../../core/feature-level.ts'
import { sumOf } from '../../core/lists.ts'
import { RateMeter } from '../../core/rate-meter.ts'
import { RecentRate } from '../../core/recent-rate.ts'
import { roughDuration, showSize } from '../../core/wording.ts'
import { featureLevelMaxOf } from '../../server/cluster/feature-level.ts'
import type { ConfigFlags } from '../../server/config/config-layers.ts'
import { memoryBudget } from '../../server/config/memory-budget.ts'
import { processCount, processNode } from '../../server/config/processes.ts'
import type { Config } from '../../server/config/schema.ts'
import { SettingsLoader } from '../../server/config/settings-loader.ts'
import { tlsSettingsOf } from '../../server/config/tls-settings.ts'
import { claimDirectory, markFeatureLevel } from '../../server/process/directory-format.ts'
import { lockDirectory } from '../../server/process/directory-lock.ts'
import { leastDefaultLimitOf } from '../../server/process/disk-watch.ts'
import { keepFilesPrivate } from '../../server/process/private-files.ts'
import { PartialClone } from '../../storage/leveldb/clone/partial-clone.ts'
import type { RoundHead } from '../../storage/leveldb/clone/send-round.ts'
import { databasePathsIn } from '../../storage/leveldb/database-directory.ts'
import { diskSizeOf } from '../../storage/leveldb/files/disk-space.ts'
import { levelOptionsWithin } from '../../storage/leveldb/level-options.ts'
import { areFilesDamaged, rootMessage } from '../../storage/rows/damage.ts'
import { CliExit, failedExit, usageExit } from '../common/exit.ts'
import { timeLeft } from '../common/format.ts'
import { clearLine, isStyled, notify, showJson, type Terminal } from '../common/terminal.ts'
import { ClusterConnection } from '../connection/cluster-connection.ts'
import { configSourcesOf } from '../start.ts'
import { checkSameCluster, findTwins } from './find-twins.ts'
import { type CopyContext, type Twin, TwinCopy } from './twin-copy.ts'

export interface CloneFlags extends ConfigFlags {
  readonly from: string
  /** In bytes per second. */
  readonly rate?: number
  readonly json?: boolean
}

type Process = Pick<Config['node'], 'id' | 'data'>

/** Without a terminal, the progress takes one line in this many seconds. */
const secondsPerLine = 5
/** The copy may make up for a pause of this length, such as the sync of a table. Otherwise it would stay well below `--rate`. */
const burstMs = 250

/** Clones each process of the host that has no database. No database gets its name before all are ready. */
export async function cloneHost(flags: CloneFlags, given: Terminal): Promise<void> {
  keepFilesPrivate()
  const { config } = new SettingsLoader(configSourcesOf(flags, given))
  const terminal = { ...given, env: withOwnCredentials(given.env, config) }
  const all = Array.from({ length: processCount(config) }, (_, i) => processNode(config, i + 1))
  const empty = all.filter((process) => !hasDatabase(process))
  if (empty.length === 0) throw databaseExists(config.node)
  const twins = await lookUpTwins(empty, config, flags.from, terminal)
  await using locks = new AsyncDisposableStack()
  for (const process of empty) {
    await claimDirectory(process.data, featureLevelMaxOf(config))
    locks.use(await lockDirectory(process.data))
    if (hasDatabase(process)) throw databaseExists(process)
  }
  const startedMs = performance.now()
  const host = new HostCopy(config, terminal, flags.rate ?? Infinity)
  const nodes = await host.run(empty, twins)
  const seconds = (performance.now() - startedMs) / 1000
  const lines = nodes.map(
    ({ node, from, bytes }) => `${node} has ${showSize(bytes)} from ${from}.\n`
  )
  const text = `${lines.join('')}The clone took ${roughDuration(seconds)}. Start the node now. It fetches what has changed since.\n`
  const { receivedBytes } = host
  await terminal.out(flags.json ? showJson({ nodes, receivedBytes, seconds }) : text)
}

/** Adds the token and the certificates that the settings name, unless the environment names its own. */
function withOwnCredentials(env: Terminal['env'], { http, tls }: Config): Terminal['env'] {
  const client = http.tls.clientAuth && !env['ANNEAL_CLIENT_CERT']
  return {
    ...env,
    ANNEAL_TOKEN_FILE: env['ANNEAL_TOKEN_FILE'] || (http.auth.rootTokenFile ?? ''),
    ANNEAL_CACERT: env['ANNEAL_CACERT'] || (http.tls.ca ?? tls.ca ?? ''),
    ...(client && {
      ANNEAL_CLIENT_CERT: http.tls.cert ?? tls.cert ?? '',
      ANNEAL_CLIENT_KEY: http.tls.key ?? tls.key ?? ''
    })
  }
}

function hasDatabase({ data }: Process): boolean {
  const { database, salvaged } = databasePathsIn(data)
  return existsSync(database) || existsSync(salvaged)
}

function databaseExists({ id, data }: Process): Error {
  return failedExit(
    `${data} has a database, and a clone never replaces one. Start ${id} with it. If it is lost or unfinished and the other replicas have all its writes, stop ${id}, move the directory away, and run the command again`
  )
}

/** Returns the twins of each process, by its id. */
async function lookUpTwins(
  processes: readonly Process[],
  config: Config,
  from: string,
  terminal: Terminal
): Promise<Map<string, Twin[]>> {
  const urls = from.split(',').map((url) => url.trim())
  // With only https URLs, the connection also avoids the plain addresses that members advertise.
  const plain = urls.find((url) => URL.parse(url)?.protocol !== 'https:')
  if (plain !== undefined && tlsSettingsOf(config, 'http').cert !== null) {
    throw usageExit(
      `the settings have TLS, but ${plain} would get the root token and send the data unencrypted. Give --from only URLs that begin with https://`
    )
  }
  const connection = new ClusterConnection(urls, 'given nodes', terminal)
  const client = await connection.open()
  const status = await client.status({ local: true }).catch((thrown: unknown) => {
    if (Object(thrown).code !== 'unreachable') throw thrown
    throw failedExit(`${messageOf(thrown)}; give --from the URL of a member that is running`)
  })
  checkSameCluster(config, status)
  const ring = await client.ring()
  const twins = new Map<string, Twin[]>()
  for (const { id } of processes) {
    const found = findTwins(id, status, ring).map((twin) => ({
      ...twin,
      reach: () => connection.reach(twin, status.cluster.id ?? null)
    }))
    twins.set(id, found)
  }
  return twins
}

/** Copies the databases of a host's processes at the same time. They share the rate, the disk and one line of progress. */
class HostCopy implements CopyContext {
  readonly terminal: Terminal
  receivedBytes = 0
  readonly #config: Config
  readonly #limit: RateMeter
  readonly #rate = new RecentRate({ monotonic: () => performance.now() })
  readonly #failure = new AbortController()
  readonly signal = this.#failure.signal
  readonly #clones: PartialClone[] = []

  constructor(config: Config, terminal: Terminal, bytesPerSecondMax: number) {
    this.#config = config
    this.terminal = terminal
    this.#limit = new RateMeter(bytesPerSecondMax, (bytesPerSecondMax * burstMs) / 1000)
  }

  async run(processes: readonly Process[], twins: ReadonlyMap<string, readonly Twin[]>) {
    let seconds = 0
    const timer = setInterval(() => this.#showProgress(++seconds), 1000)
    const copies = processes.map(async (process) => {
      const clone = await PartialClone.open(process.data)
      this.#clones.push(clone)
      await this.#copy(process, clone, twins.get(process.id) ?? [])
      return { node: process.id, from: clone.source.node, bytes: clone.totalBytes }
    })
    await Promise.all(copies.map((copy) => copy.catch((thrown) => this.#failure.abort(thrown))))
    clearInterval(timer)
    if (isStyled(this.terminal)) this.terminal.err(clearLine)
    this.signal.throwIfAborted()
    for (const clone of this.#clones) await clone.install()
    return Promise.all(copies)
  }

  async #copy({ id, data }: Process, clone: PartialClone, twins: readonly Twin[]): Promise<void> {
    const budget = memoryBudget(this.#config.storage)
    const options = levelOptionsWithin({ ...budget, workingBytes: Infinity, openFiles: 0 })
    try {
      const head = await new TwinCopy(id, clone, this).run(twins)
      await markFeatureLevel(data, head.featureLevel)
      await clone.prepare(head, options)
    } catch (thrown) {
      if (thrown instanceof CliExit || thrown instanceof AnnealClientError) throw thrown
      if (Object(thrown).syscall !== undefined || rootMessage(thrown).startsWith('IO error'))
        throw failedExit(
          `cannot write to ${data}: ${rootMessage(thrown)}. Run the command again to resume`
        )
      if (!areFilesDamaged(thrown)) throw thrown
      const { node } = clone.source
      await clone.record({ ...clone.source, node: null })
      const other = twins.find((twin) => twin.id !== node && twin.up)
      const advice = other ? `Give --from the URL of ${other.id}, or start` : 'Start'
      throw failedExit(
        `${node} has sent a damaged file (${rootMessage(thrown)}). Check the disk of ${node}. ${advice} ${id} empty`
      )
    }
  }

  readonly charge = (bytes: number): number => {
    this.receivedBytes += bytes
    return this.#limit.take(bytes, performance.now())
  }

  readonly checkRound = async ({ featureLevel }: RoundHead): Promise<void> => {
    const { node, limits } = this.#config
    const problem = featureLevelProblem('this node', featureLevelMaxOf(this.#config), featureLevel)
    if (problem !== null) throw failedExit(problem)
    const leftBytes = this.#sum('leftBytes')
    const { freeBytes, totalBytes } = await diskSizeOf(node.data)
    const reserveBytes = limits.minFreeDiskBytes ?? leastDefaultLimitOf(totalBytes)
    if (leftBytes + reserveBytes <= freeBytes) return
    throw failedExit(
      `the disk of ${node.data} is too small: it has ${showSize(freeBytes)} free, the clone needs ${showSize(leftBytes)} more, and the node keeps ${showSize(reserveBytes)} free. Free some space or use a larger disk, and run the command again`
    )
  }

  #sum(field: 'leftBytes' | 'totalBytes'): number {
    return sumOf(this.#clones, (clone) => clone[field])
  }

  #showProgress(seconds: number): void {
    const { terminal } = this
    const [leftBytes, totalBytes] = [this.#sum('leftBytes'), this.#sum('totalBytes')]
    this.#rate.observe(this.receivedBytes)
    const { perSecond } = this.#rate
    const doneBytes = totalBytes - leftBytes
    const done = `${Math.floor((100 * doneBytes) / (totalBytes || 1))} %  ${showSize(doneBytes)} of ${showSize(totalBytes)}`
    const pace = [
      `${showSize(perSecond)}/s`,
      ...timeLeft(perSecond > 0 ? leftBytes / perSecond : null)
    ]
    const isCopied = leftBytes === 0 && totalBytes > 0
    const line = `${done}  ${isCopied ? 'preparing the database' : pace.join('  ')}`
    if (isStyled(terminal)) terminal.err(clearLine + line)
    else if (seconds % secondsPerLine === 2) notify(terminal, line)
  }
}
