import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { bearer, rootToken } from '../../processes/harness/root-token.ts'
import {
  assertEqualReplicas,
  clientOf,
  copiedTables,
  smallTables,
  startClone,
  wipe,
  writeLarge
} from './clone-run.ts'

test('a wiped node is cloned from its twin', async (t) => {
  const cluster = await ClusterProcess.start({ needsTokens: true, set: [smallTables] })
  t.after(() => cluster.stop())
  const [n1, n3] = [cluster.node(1), cluster.node(3)]
  const client = clientOf(n1)
  await client.consistentBucket('locks').put('kept', 1)
  await client.consistentBucket('locks').put('deleted', 1)
  await writeLarge(n1, 'k', 32)
  const assertRefused = async (pattern: RegExp, flags: string[] = [], env = {}) => {
    const { exitCode, stderr } = await startClone(n3, n1.url, flags, env).ended
    assert.match(stderr, pattern)
    assert.equal(exitCode, 1)
  }

  await t.test('refuses a directory with a database, and a node that runs', async () => {
    await assertRefused(/has a database, and a clone never replaces one/)
    await assertRefused(/n3 is running/, ['--data', join(cluster.directory, 'other')])
  })

  await wipe(n3, n1)

  await t.test('refuses a lesser token, another format and a small disk', async () => {
    const { token } = await client.createToken('operator', { role: 'admin' })
    await assertRefused(/use the root token/, [], { ANNEAL_TOKEN: token })
    await assertRefused(/the disk of .* is too small/, ['--set', 'limits.minFreeDiskBytes=900TiB'])
    const body = JSON.stringify({ receiver: 'n3', format: 10, opening: '', tables: '' })
    const headers = bearer(rootToken)
    const answer = await fetch(`${n1.url}/admin/clone`, { method: 'POST', headers, body })
    assert.match(await answer.text(), /the release of the command writes format 10/)
    assert.equal(existsSync(join(n3.settings.data, 'db')), false)
  })

  await t.test('resumes after it was killed, and the node fetches the later writes', async () => {
    const first = startClone(n3, n1.url, ['--rate', '512KiB'])
    t.after(() => first.child.kill('SIGKILL'))
    await n1.until('has sent tables', () => copiedTables(n3).length >= 2)
    await n1.until('is shown with its progress', () => /\d+ % .* of /.test(first.output.stderr))
    first.child.kill('SIGKILL')
    await first.ended
    assert.equal(existsSync(join(n3.settings.data, 'db')), false)
    const { exitCode, stdout, stderr } = await startClone(n3, cluster.node(2).url, ['--json']).ended
    assert.equal(exitCode, 0, stderr)
    assert.doesNotMatch(stderr, /begins anew/)
    assert.equal(JSON.parse(stdout).nodes[0].from, 'n1')
    const audited = n1.log.filter(({ path, status }) => path === '/admin/clone' && status === 200)
    assert.deepEqual(audited[0]?.['subject'], { receiver: 'n3' })

    await client.consistentBucket('locks').put('kept', 2)
    await client.consistentBucket('locks').delete('deleted')
    await n3.start()
    await assertEqualReplicas(n3, n1)
    await n1.end('SIGKILL')
    const locks = clientOf(n3).consistentBucket('locks')
    assert.equal((await locks.get('kept'))?.value, 2)
    assert.equal(await locks.get('deleted'), null)
  })
})
