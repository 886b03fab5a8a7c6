import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { readLevelManifest } from '../../../storage/leveldb/files/manifest.ts'
import { ClusterProcess, type ClusterSettings } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { HostProcess } from '../../server/supervisor/host-process.ts'
import {
  assertEqualReplicas,
  clientOf,
  copiedTables,
  smallTables,
  startClone,
  wipe,
  writeLarge
} from './clone-run.ts'

/** Starts three nodes with about 24 MiB each, which takes two rounds, and wipes n3. */
async function wipedCluster(t: TestContext, settings: ClusterSettings = {}) {
  const cluster = await ClusterProcess.start({ set: [smallTables], ...settings })
  t.after(() => cluster.stop())
  const [n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)]
  await writeLarge(n1, 'k', 96)
  await wipe(n3, n1)
  /** Starts a slow clone from n1, and freezes it once some tables have arrived. */
  const frozenClone = async () => {
    const run = startClone(n3, n1.url, ['--rate', '4MiB'])
    t.after(() => run.child.kill('SIGKILL'))
    await n1.until('has sent tables', () => copiedTables(n3).length >= 2)
    run.child.kill('SIGSTOP')
    return run
  }
  return { cluster, n1, n2, n3, frozenClone }
}

async function assertSucceeds({ ended }: ReturnType<typeof startClone>) {
  const run = await ended
  assert.equal(run.exitCode, 0, run.stderr)
  return run
}

test('the source compacts and deletes its files during the copy', async (t) => {
  const { n1, n3, frozenClone } = await wipedCluster(t)
  const run = await frozenClone()
  const copied = copiedTables(n3)
  n3.mayEnd = true
  n3.spawn()
  assert.equal(await n3.ended, 1)
  assert.match(n3.lastLines(), /is in use by another process/)
  n3.log.length = 0
  for (let i = 0; i < 48; i++) await clientOf(n1).delete('large', `k${i}`)
  await runAnneal(['compact', '--watch', '--node', n1.url])
  assert.ok(copied.some((name) => !existsSync(join(n1.settings.data, 'db', name))))
  run.child.kill('SIGCONT')
  await assertSucceeds(run)
  await n3.start()
  await assertEqualReplicas(n3, n1)
  assert.equal((await clientOf(n3).get('large', 'k0', { r: 1 })).kind, 'missing')
})

test('the source starts again during the copy, which then begins anew', async (t) => {
  const { n1, n3, frozenClone } = await wipedCluster(t)
  const run = await frozenClone()
  await n1.end('SIGKILL')
  await n1.start()
  run.child.kill('SIGCONT')
  assert.match((await assertSucceeds(run)).stderr, /n1 has started again, so the copy .* anew/)
  await n3.start()
  await assertEqualReplicas(n3, n1)
})

test('a source that was wiped in between is left for the other twin, and nothing of it is resumed', async (t) => {
  const { n1, n2, n3, frozenClone } = await wipedCluster(t)
  const run = await frozenClone()
  run.child.kill('SIGKILL')
  await run.ended
  await wipe(n1, n2)
  n1.spawn()
  await n1.logged(/^serving$/, n1.log.length)
  const { stdout, stderr } = await assertSucceeds(startClone(n3, n2.url))
  assert.match(stderr, /n2 is another source, so the copy for n3 begins anew/)
  assert.match(stdout, /^n3 has .* from n2\./)
  n3.spawn()
  await n3.logged(/^serving$/, n3.log.length)
  const trees = await clientOf(n2).trees()
  await n3.until('has its trees', async () => (await clientOf(n3).trees()).length === trees.length)
  assert.deepEqual(await clientOf(n3).trees(), trees)
})

test('a source that has not heard the third replica since its start is refused', async (t) => {
  const { n1, n2, n3 } = await wipedCluster(t)
  await n2.end('SIGTERM')
  await n1.end('SIGTERM')
  n1.spawn()
  await n1.logged(/^serving$/, n1.log.length)
  const { exitCode, stderr } = await startClone(n3, n1.url).ended
  assert.match(stderr, /n1: node n1 (has not heard from n2|is not ready).*no twin can give n3/s)
  assert.equal(exitCode, 1)
})

test('a damaged table is refused, and the other twin serves the clone', async (t) => {
  // Below level 5, the large values lie in tables.
  const { n1, n2, n3 } = await wipedCluster(t, { set: [smallTables, 'cluster.maxFeatureLevel=4'] })
  await runAnneal(['compact', '--watch', '--node', n1.url])
  const database = join(n1.settings.data, 'db')
  const { tables } = await readLevelManifest(database)
  const [name = ''] = [...tables].find(([, size]) => size > 2 ** 20) ?? []
  const bytes = await readFile(join(database, name))
  bytes.writeUInt8(bytes.readUInt8(99_999) ^ 1, 99_999)
  await writeFile(join(database, name), bytes, { flag: 'r+' })
  const { exitCode, stderr } = await startClone(n3, n1.url).ended
  assert.match(stderr, /n1 has sent a damaged file .* Give --from the URL of n2/)
  assert.equal(exitCode, 1)
  assert.equal(existsSync(join(n3.settings.data, 'db')), false)
  assert.match((await assertSucceeds(startClone(n3, n2.url))).stdout, /^n3 has .* from n2\./)
})

test('a node that starts before its clone is complete deletes it, and is filled', async (t) => {
  const { n1, n3, frozenClone } = await wipedCluster(t)
  const run = await frozenClone()
  run.child.kill('SIGKILL')
  await run.ended
  await n3.start()
  assert.deepEqual(copiedTables(n3), [])
  await assertEqualReplicas(n3, n1)
})

test('a replacement is cloned once its change is committed', async (t) => {
  const { cluster, n1, n3 } = await wipedCluster(t, { spares: 1 })
  const n4 = cluster.add()
  assert.match((await startClone(n4, n1.url).ended).stderr, /commit `anneal node replace` first/)
  await runAnneal(['repair', 'pause', '--all', '--node', n1.url])
  n4.spawn(['cluster.autoJoin=false', 'repair.maxBytesPerSecond=64KiB'])
  const replace = ['node', 'replace', n3.id, n4.id, '--node', n1.url]
  await n4.until('is staged', async () => (await runAnneal(replace)).exitCode === 0)
  const commit = await runAnneal(['node', 'commit', '--force', '--node', n1.url])
  assert.equal(commit.exitCode, 0, commit.stderr)
  await wipe(n4, n1)
  await assertSucceeds(startClone(n4, n1.url))
  await runAnneal(['repair', 'resume', '--all', '--node', n1.url])
  await n4.start()
  await n4.until('has replaced n3', async () => (await clientOf(n1).membership()).change === null)
  await assertEqualReplicas(n4, n1)
})

test('a twin that is briefly silent keeps the copy from beginning anew with the other', async (t) => {
  const { n1, n2, n3, frozenClone } = await wipedCluster(t)
  const first = await frozenClone()
  first.child.kill('SIGKILL')
  await first.ended
  await n1.freeze()
  const second = startClone(n3, n2.url)
  await n2.until('is not used', () => second.output.stderr.includes('trying again'))
  n1.signal('SIGCONT')
  const { stdout, stderr } = await assertSucceeds(second)
  assert.doesNotMatch(stderr, /begins anew/)
  assert.match(stdout, /from n1/)
})

test('a clone from another cluster with the same names cannot join', async (t) => {
  const { n1: stranger } = await wipedCluster(t)
  const own = await ClusterProcess.start()
  t.after(() => own.stop())
  const [n1, n3] = [own.node(1), own.node(3)]
  await wipe(n3, n1)
  await assertSucceeds(startClone(n3, stranger.url))
  n3.spawn()
  await n3.until('refuses its seeds', () => /was cloned from another cluster/.test(n3.lastLines()))
  // The node may dial its seeds before it has opened its HTTP port.
  await n3.logged(/^serving$/)
  assert.equal((await clientOf(n3).status({ local: true })).cluster.id, null)
  assert.equal((await clientOf(n1).get('large', 'k0')).kind, 'missing')
})

test('a node without a twin is refused', async (t) => {
  const cluster = await ClusterProcess.start({ nodes: 4 })
  t.after(() => cluster.stop())
  await wipe(cluster.node(4), cluster.node(1))
  const { exitCode, stderr } = await startClone(cluster.node(4), cluster.node(1).url).ended
  assert.match(stderr, /n4 has no twin.* Start it empty/)
  assert.equal(exitCode, 1)
})

test('a clone takes its certificates from the settings', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-clone-'))
  const certs = join(directory, 'certs')
  await runAnneal(['cert', 'create', 'node', '--dir', certs])
  const files = { cert: 'node.crt', key: 'node.key', ca: 'ca.crt' }
  const set = Object.entries(files).map(([name, file]) => `tls.${name}=${join(certs, file)}`)
  // The test itself calls the nodes without TLS.
  const settings = { directory, needsTokens: true, set: [...set, 'tls.allowPlain=true'] }
  const { n1, n3 } = await wipedCluster(t, settings)
  await assertSucceeds(startClone(n3, n1.url.replace('http:', 'https:')))
  await n3.start()
  await assertEqualReplicas(n3, n1)
})

test('each process of a host is cloned from a twin of its own', async (t) => {
  const hosts = await HostProcess.prepare(t, 3)
  const [n1, , n3] = hosts
  assert.ok(n1 && n3)
  await Promise.all(hosts.map((host) => host.run(2)))
  await n1.waitConnected(2)
  await n1.writeKeys()
  await n3.killAll()
  await wipe(n3, n1)
  await n1.until('sees n3 down in all processes', async () =>
    (await n1.fromEach(2, '/admin/topology')).every(({ body }) =>
      JSON.parse(String(body)).members.every(
        ({ host, up }: { host: string; up: boolean }) => host !== 'n3' || !up
      )
    )
  )
  assert.match(
    (await assertSucceeds(startClone(n3, n1.url, ['--processes', '2']))).stdout,
    /^n3 has .*\nn3\.2 has /
  )
  await rm(join(n3.settings.data, 'process-2'), { recursive: true })
  assert.match(
    (await assertSucceeds(startClone(n3, n1.url, ['--processes', '2']))).stdout,
    /^n3\.2 has /
  )
  await n3.run(2)
  await n3.assertKeys()
})
