import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { sendProblem, startFakeNode } from './fake-node.ts'
import { run } from './fake-terminal.ts'

test('a backup command sends the store and the key that its variables name, or is refused', async (t) => {
  const node = await startFakeNode(t, (_, response) => sendProblem(response, 400, 'bad_parameter'))
  /** Returns the body that the node has got, or null if the command has refused. */
  const bodyOf = async (target: string, env: Record<string, string>) => {
    const { length } = node.requests
    const { exitCode } = await run(['backup', 'create', target, '--node', node.url], { env })
    assert.equal(exitCode, 2)
    return JSON.parse(node.requests[length]?.body ?? 'null')
  }
  const endpoint = { AWS_ENDPOINT_URL: 'http://127.0.0.1:1' }
  const keys = { AWS_ACCESS_KEY_ID: 'dummy', AWS_SECRET_ACCESS_KEY: 'dummy' }
  for (const env of [endpoint, { AWS_PROFILE: 'offsite' }, { AWS_ACCESS_KEY_ID: 'dummy' }])
    assert.equal(await bodyOf('s3://backups/shop', env), null)
  const { s3 } = await bodyOf('s3://backups/shop', { ...endpoint, ...keys })
  assert.equal(s3.endpoint, endpoint.AWS_ENDPOINT_URL)
  assert.deepEqual(await bodyOf('/backups', endpoint), { target: '/backups' })
  assert.deepEqual(await bodyOf('s3:backups', {}), { target: 's3:backups' })

  const key = 'k'.repeat(32)
  assert.equal((await bodyOf('/backups', { ANNEAL_BACKUP__KEY: key })).key, key)
  assert.equal(await bodyOf('/backups', { ANNEAL_BACKUP__KEY: '' }), null)

  assert.equal(await bodyOf('s3://backups/shop', { AWS_ENDPOINT: s3.endpoint }), null)
  const folder = await mkdtemp(join(tmpdir(), 'anneal-profile-'))
  t.after(() => rm(folder, { recursive: true }))
  await writeFile(join(folder, 'config'), `[default]\nendpoint_url = ${s3.endpoint}\n`)
  t.mock.property(process, 'env', { HOME: folder, AWS_CONFIG_FILE: join(folder, 'config') })
  assert.equal(await bodyOf('s3://backups/shop', {}), null)
  assert.deepEqual((await bodyOf('s3://backups/shop', keys)).s3, s3)
})
