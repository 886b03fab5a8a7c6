import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealClient } from '../../../client/index.ts'
import { membersOf } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { spawnAnneal } from '../../processes/harness/run-anneal.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'

/** With this setting, a few megabytes make several tables. */
export const smallTables = 'storage.writeBufferBytes=1MiB'

/** Starts `anneal clone` with the settings of a node. */
export function startClone(
  { settings }: ServerProcess,
  from: string,
  flags: readonly string[] = [],
  env: Readonly<Record<string, string>> = {}
) {
  const sets = (settings.set ?? []).flatMap((setting) => ['--set', setting])
  const own = ['--id', settings.id, '--data', settings.data, ...sets]
  const child = spawnAnneal(['clone', '--from', from, ...own, ...flags], env)
  const output = { stdout: '', stderr: '' }
  for (const stream of ['stdout', 'stderr'] as const) {
    child[stream].on('data', (chunk: Buffer) => {
      output[stream] += chunk
    })
  }
  const ended = once(child, 'close').then(([exitCode]) => ({ exitCode, ...output }))
  return { child, output, ended }
}

export function clientOf({ url }: ServerProcess): AnnealClient {
  return new AnnealClient({ nodes: [url], token: rootToken, ringAware: false, timeoutMs: 60_000 })
}

/** Writes values of 256 KiB to all replicas that are up. */
export async function writeLarge(node: ServerProcess, prefix: string, count: number) {
  const client = clientOf(node)
  for (let i = 0; i < count; i++) await client.put('large', prefix + i, randomBytes(256 * 1024))
}

/** Kills a node and deletes its directory, and resolves once the witness sees it down. */
export async function wipe(node: ServerProcess, witness: ServerProcess): Promise<void> {
  await node.end('SIGKILL')
  await rm(node.settings.data, { recursive: true, force: true })
  await witness.until(`sees ${node.id} down`, async () =>
    (await membersOf(witness)).every(({ id, up }) => id.split('.')[0] !== node.id || !up)
  )
}

/** Lists the tables and value files that have arrived in the unfinished clone of a node. */
export function copiedTables({ settings }: ServerProcess): string[] {
  try {
    const paths = readdirSync(join(settings.data, 'db.clone'), {
      recursive: true,
      encoding: 'utf8'
    })
    return paths.filter((path) => /\.(ldb|values)$/.test(path))
  } catch {
    return []
  }
}

/** Waits until all trees of the nodes are equal, verifies them against the rows, and expects a full repair to find nothing. */
export async function assertEqualReplicas(node: ServerProcess, twin: ServerProcess) {
  const client = clientOf(node)
  const rootsOf = async (one: ServerProcess) => JSON.stringify(await clientOf(one).trees())
  await node.until('equals its twin', async () => (await rootsOf(node)) === (await rootsOf(twin)))
  for (const { verified } of await client.trees({ verify: true })) assert.equal(verified, true)
  const id = await client.startRepair({ mode: 'full' })
  await node.until('has repaired', async () => (await client.repairRun(id)).state !== 'running')
  const { state, differences } = await client.repairRun(id)
  assert.deepEqual({ state, differences }, { state: 'done', differences: 0 })
  assert.deepEqual(
    node.log.filter(({ level }) => level === 'error'),
    []
  )
}
