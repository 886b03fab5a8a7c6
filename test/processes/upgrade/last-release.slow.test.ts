import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { createSentinel } from '@redis/client'
import { AnnealClient } from '../../../client/index.ts'
import { latestFeatureLevel } from '../../../core/feature-level.ts'
import { version } from '../../../deploy/release/manifest.ts'
import { parseAddress } from '../../../server/config/address.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { newAuthority, nodeTexts, pathsIn, writeTexts } from '../../server/tls/certificates.ts'
import { ClusterProcess } from '../harness/cluster-process.ts'
import { program as newProgram } from '../harness/program.ts'
import { rootToken } from '../harness/root-token.ts'
import { runAnneal } from '../harness/run-anneal.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import { clientOf, nodeIn, valuesOf } from './fixture.ts'
import { buildRelease, lacksReleases, lastRelease } from './last-release.ts'
import {
  assertNothingLost,
  assertRepairs,
  createBuckets,
  underLoad,
  urlsFrom,
  type Workload,
  Writer
} from './upgrade-load.ts'

const hintBytesMax = 512 * 1024
/** A value that does not fit into the hints, so that only repair brings it to a node that was down. */
const largeValue = 'x'.repeat(hintBytesMax + 1)
const accounts = ['ada', 'bob', 'eve', 'joe']

async function startSecureCluster(t: TestContext, program: string): Promise<ClusterProcess> {
  const paths = pathsIn(temporaryTarget(t), 'peer')
  await writeTexts(paths, await nodeTexts(await newAuthority()))
  const cluster = await ClusterProcess.start({
    program,
    servesRedis: true,
    env: { ANNEAL_CLUSTER_SECRET: 'the secret of a cluster that is upgraded' },
    set: [
      ...Object.entries(paths).map(([name, path]) => `peer.tls.${name}=${path}`),
      // The differences must remain for the repairs that the test starts, and a busy machine must not pause those.
      `hints.maxBytesPerTarget=${hintBytesMax}`,
      'repair.enabled=false',
      'repair.latencyTargetMs=60000'
    ]
  })
  t.after(() => cluster.stop())
  await createBuckets(cluster)
  return cluster
}

/** Moves money between accounts whose balances add up to 0. Each transfer must take effect exactly once. */
function transfers(name: string, client: AnnealClient): Workload {
  const bank = client.consistentBucket<number>('consistent')
  let done = 0
  return {
    async round() {
      const [from = '', to = ''] = [done, done + 1].map((at) => accounts[at % accounts.length])
      await bank.transaction(async (tx) => {
        for (const [key, change] of [
          [from, -7],
          [to, 7],
          [`transfers-${name}`, 1]
        ] as const)
          tx.put(key, ((await tx.get(key))?.value ?? 0) + change)
      })
      done++
      const [count, ...balances] = await bank.transaction((tx) =>
        tx.getMany([`transfers-${name}`, ...accounts])
      )
      const total = balances.reduce((sum, balance) => sum + (balance?.value ?? 0), 0)
      assert.deepEqual({ count: count?.value, total }, { count: done, total: 0 })
    }
  }
}

/** Counts through node-redis, which has all nodes as its Sentinels and starts on `first`. */
async function redisCounter(
  t: TestContext,
  cluster: ClusterProcess,
  first: ServerProcess
): Promise<Workload> {
  const sentinelRootNodes = [first, ...cluster.others(first)].map(
    ({ settings }) => parseAddress(settings.redis ?? '') ?? assert.fail()
  )
  const redis = createSentinel({ name: 'anneal', sentinelRootNodes })
  t.after(() => redis.destroy())
  // The client reports each lost connection here, and then finds another node.
  await redis.on('error', () => {}).connect()
  let count = 0
  return { round: async () => assert.equal(await redis.incr(first.id), ++count) }
}

/** Returns the keys of a bucket, as a watch keeps them up to date, and a workload that fails if the watch has failed. */
function watchKeys(t: TestContext, client: AnnealClient, bucket: string) {
  const values = new Map<string, string>()
  const end = new AbortController()
  t.after(() => end.abort())
  const follow = async () => {
    for await (const event of client.watch(bucket, { values: true, signal: end.signal })) {
      if (event.type === 'delete') values.delete(event.key)
      if (event.type === 'put') values.set(event.key, event.siblings[0]?.text() ?? '')
    }
  }
  let failure: unknown = null
  follow().catch((error: unknown) => {
    failure = error
  })
  return async function isTrue(): Promise<boolean> {
    assert.ifError(failure)
    const truth = new Map<string, string>()
    for await (const key of client.keys(bucket))
      truth.set(key, (await valuesOf(client, bucket, key))[0] ?? '')
    return isDeepStrictEqual(values, truth)
  }
}

/** Runs a command of one release against a node, and returns its output. */
async function run(program: string, node: ServerProcess, ...args: string[]): Promise<string> {
  const env = { ANNEAL_NODE: node.url, ANNEAL_TOKEN: rootToken }
  const { exitCode, stdout, stderr } = await runAnneal(args, { env, program })
  // The exit code 3 says that the cluster is degraded, which it may be right after a restart.
  assert.ok(exitCode === 0 || exitCode === 3, `anneal ${args.join(' ')}: ${stdout}${stderr}`)
  return String(stdout)
}

async function assertCommandsWork(program: string, node: ServerProcess): Promise<void> {
  await run(program, node, 'put', 'lww', 'command', node.id)
  assert.equal(await run(program, node, 'get', 'lww', 'command'), node.id)
  assert.match(await run(program, node, 'status', '--all'), /n1.*n2.*n3/s)
  const releases = [lastRelease.name, version]
  // For 0.9.0 peers: they sort the releases as text.
  if (node.program !== newProgram) releases.sort()
  // Until a release is made, the present code has the number of the last one.
  const versions =
    version === lastRelease.name ? 'feature level' : `mixed versions: ${releases.join(', ')}`
  assert.match(await run(program, node, 'doctor', '--all'), RegExp(versions))
  await run(program, node, 'repair', 'status')
}

/** Takes a backup from `node`, and lets a new cluster of the other release verify and restore it. */
async function assertBacksUp(t: TestContext, node: ServerProcess, otherProgram: string) {
  const target = temporaryTarget(t)
  const other = await nodeIn(temporaryTarget(t))
  other.program = otherProgram
  try {
    await Promise.all([run(node.program, node, 'backup', 'create', target), other.start()])
    await run(otherProgram, other, 'backup', 'verify', target)
    // Transactions run during the backup.
    await run(otherProgram, other, 'backup', 'restore', target, '--allow-torn')
    assert.deepEqual(await valuesOf(clientOf(other), 'missed', 'n1'), [largeValue])
    for (const bucket of ['siblings', 'lww', 'crdt', 'consistent'])
      assert.deepEqual(await valuesOf(clientOf(other), bucket, 'old-0'), ['{"key":"old-0"}'])
  } finally {
    await other.end('SIGKILL')
  }
}

/** Checks that `node` lacks the key that was written while it was down, and has it after a repair that it starts. */
async function assertRepairsMissedKey(node: ServerProcess): Promise<void> {
  const versionCount = async () => {
    const { replicas } = await clientOf(node).key('missed', node.id)
    return replicas.find((replica) => replica.node === node.id)?.versions.length
  }
  assert.equal(await versionCount(), 0)
  await assertRepairs(node)
  assert.equal(await versionCount(), 1)
}

const levelOf = async (node: ServerProcess) =>
  (await clientOf(node).status()).overview?.featureLevel

test(`a cluster of ${lastRelease.name} is upgraded one node at a time, and no call fails`, {
  skip: lacksReleases()
}, async (t) => {
  const folder = temporaryTarget(t)
  const oldProgram = await buildRelease(lastRelease.commit, folder)
  const old: { AnnealClient: typeof AnnealClient } = await import(join(folder, 'client/index.ts'))
  const cluster = await startSecureCluster(t, oldProgram)
  const [n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)]
  const oldLevel = await levelOf(n1)
  const clients = Object.entries({
    old: new old.AnnealClient({ nodes: urlsFrom(cluster, n1) }),
    new: new AnnealClient({ nodes: urlsFrom(cluster, n2) })
  })
  const writers = clients.map(([name, client]) => new Writer(name, client))
  const watches = clients.flatMap(([, client]) =>
    ['consistent', 'deleted', 'lww'].map((bucket) => watchKeys(t, client, bucket))
  )
  const workloads = [
    ...writers,
    ...clients.map(([name, client]) => transfers(name, client)),
    ...(await Promise.all(cluster.nodes.map((node) => redisCounter(t, cluster, node))))
  ]

  await underLoad(workloads, async (progressed) => {
    const stop = async (node: ServerProcess) => {
      assert.equal(await node.end('SIGTERM'), 0, node.lastLines())
      await progressed()
    }
    const start = async (node: ServerProcess, program: string, ...set: string[]) => {
      node.program = program
      await node.start(set)
      await cluster.settled()
      await progressed()
    }
    await progressed()

    t.diagnostic('n1 runs the new release')
    await stop(n1)
    await clientOf(n2).put('missed', n1.id, largeValue)
    await start(n1, newProgram)
    await assertRepairsMissedKey(n1)
    await assertCommandsWork(oldProgram, n1)
    await assertCommandsWork(newProgram, n2)
    await assertBacksUp(t, n1, oldProgram)
    await assertBacksUp(t, n2, newProgram)

    t.diagnostic('all nodes run it, and n3 holds the level')
    await stop(n2)
    await start(n2, newProgram)
    await stop(n3)
    await start(n3, newProgram, `cluster.maxFeatureLevel=${oldLevel}`)

    t.diagnostic('n3 goes back')
    await stop(n3)
    await clientOf(n2).put('missed', n3.id, largeValue)
    await start(n3, oldProgram)
    await assertRepairsMissedKey(n3)
    for (const node of cluster.nodes) assert.equal(await levelOf(node), oldLevel)

    t.diagnostic('the level rises')
    await stop(n3)
    await start(n3, newProgram)
    for (const node of cluster.nodes)
      await node.until('at the new level', async () => (await levelOf(node)) === latestFeatureLevel)
    await progressed()
  })

  await assertNothingLost(cluster, writers)
  for (const isTrue of watches) await n1.until('watched to the true state', isTrue)

  assert.equal(await n3.end('SIGTERM'), 0, n3.lastLines())
  n3.program = oldProgram
  // A release without a new level leaves the way back open.
  if (oldLevel === latestFeatureLevel) return n3.start()
  await assert.rejects(
    n3.start(),
    RegExp(`at feature level ${latestFeatureLevel}, .* follows only level ${oldLevel}`)
  )
})
