import { randomBytes } from 'node:crypto'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Access } from '../../cli/bench/run-load.ts'
import {
  type Cluster,
  type ClusterOptions,
  prepareBucket,
  type Watcher,
  withCluster
} from './cluster.ts'
import { row, spread } from './figures.ts'
import type { GeneratorPool } from './generator/pool.ts'
import { measureRun } from './load.ts'
import { type RunReport, summarizeWorkload } from './load-report.ts'

export interface SecurityOptions extends ClusterOptions {
  readonly turns: number
  readonly seconds: number
  readonly warmupSeconds: number
  readonly keys: number
  readonly connections: number
  readonly valueBytes: number
  readonly seed: number
}

export type SecurityReport = Awaited<ReturnType<typeof compare>>[number]

interface Side {
  readonly nodes: Cluster
  readonly access: Access
}

const bucket = 'bench-put'
const dayMs = 86_400_000

/**
 * Measures an open cluster and one with TLS and tokens. Both run at once and get the load in turns, so that a change in
 * the speed of the machine affects both alike.
 */
export async function runSecurityBenchmark(
  options: SecurityOptions,
  generator: GeneratorPool,
  watcher: Watcher
): Promise<SecurityReport[]> {
  await mkdir(options.directory, { recursive: true })
  const folder = await mkdtemp(join(options.directory, 'anneal-bench-'))
  try {
    const { environment, access } = await createCredentials(folder)
    return await withCluster(options, watcher, (open) =>
      withCluster({ ...options, environment, access }, watcher, async (secured) => {
        // An application's token takes more work to check than the root token.
        const grant = { role: 'write', buckets: ['bench-*'] } as const
        const { token } = await secured[0].client.createToken('bench', grant)
        const sides = [
          { nodes: open, access: {} },
          { nodes: secured, access: { ...access, token } }
        ] as const
        return compare(options, generator, watcher, sides)
      })
    )
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function createCredentials(folder: string) {
  const validity = { fromMs: Date.now() - dayMs, untilMs: Date.now() + 100 * dayMs }
  const { createAuthority, issue } = await import('../../cli/cert/authority.ts')
  const authority = await createAuthority(validity)
  const { cert, key } = await issue(authority, { name: 'bench', hosts: ['127.0.0.1'], ...validity })
  const token = randomBytes(32).toString('hex')
  const contents = {
    ANNEAL_TLS__CERT: cert,
    ANNEAL_TLS__KEY: key,
    ANNEAL_TLS__CA: authority.cert,
    ANNEAL_HTTP__AUTH__ROOT_TOKEN_FILE: token
  }
  const environment: NodeJS.ProcessEnv = {}
  for (const [variable, content] of Object.entries(contents)) {
    environment[variable] = join(folder, variable)
    await writeFile(join(folder, variable), content)
  }
  return { environment, access: { token, tls: { ca: authority.cert } } }
}

async function compare(
  options: SecurityOptions,
  generator: GeneratorPool,
  { progress, signal }: Watcher,
  sides: readonly [open: Side, secured: Side]
) {
  const { keys: count, connections, valueBytes, turns } = options
  const shared = { bucket, connections, valueBytes }
  progress(`writing ${count} keys to each cluster`)
  for (const { nodes, access } of sides) {
    const urls = nodes.map(({ url }) => url)
    await prepareBucket(urls, bucket, 'lww', signal, nodes[0].options.access)
    await generator.fill({ ...shared, urls, access, operation: 'put' }, count)
  }
  const reports = []
  for (const operation of ['put', 'get'] as const) {
    const run = ({ nodes, access }: Side, turn: number, seconds: number) => {
      const keys = { kind: 'random', count, seed: options.seed + turn } as const
      const plan = {
        ...shared,
        urls: [nodes[0].url],
        access,
        operation,
        keys,
        keepsConnections: true
      }
      return measureRun(generator, { ...plan, durationMs: seconds * 1000 }, nodes)
    }
    progress(`${operation}: warming up, then ${turns} turns`)
    for (const side of sides) await run(side, 0, options.warmupSeconds)
    const runs: [RunReport[], RunReport[]] = [[], []]
    for (let turn = 1; turn <= turns; turn++) {
      // Each side goes first equally often, since a run leaves compactions behind.
      for (const side of turn % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
        runs[side].push(await run(sides[side], turn, options.seconds))
      }
    }
    const [open, secured] = [
      summarizeWorkload(operation, runs[0]),
      summarizeWorkload(operation, runs[1])
    ]
    const ratios = runs[1].map((one, i) => one.opsPerSecond / (runs[0][i]?.opsPerSecond || 1))
    reports.push({ workload: operation, ratio: spread(ratios), open, secured })
  }
  return reports
}

export function formatSecurityReport({ workload, ratio, open, secured }: SecurityReport): string {
  const line = (label: string, figure: SecurityReport['ratio'], digits = 0) =>
    figure === null ? '' : row(`  ${label}`, [figure.median, figure.min, figure.max], digits)
  return [
    row(workload, ['median', 'min', 'max']),
    line('per second, open', open.opsPerSecond),
    line('per second, secured', secured.opsPerSecond),
    line('secured / open, by turn', ratio, 2),
    line('server CPU, us, open', open.serverCpuMicrosPerOp, 1),
    line('server CPU, us, secured', secured.serverCpuMicrosPerOp, 1),
    line('generator CPU, us, open', open.generatorCpuMicrosPerOp, 1),
    line('generator CPU, us, secured', secured.generatorCpuMicrosPerOp, 1)
  ].join('')
}
