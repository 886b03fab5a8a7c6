import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { CredentialFiles, NotYetValid } from '../../../server/tls/credential-files.ts'
import { HandshakePacer } from '../../../server/tls/endpoint.ts'
import { brokenTexts, days, newAuthority, nodeTexts, pathsIn, writeTexts } from './certificates.ts'

const directory = await mkdtemp(join(tmpdir(), 'anneal-tls-'))
after(() => rm(directory, { recursive: true, force: true }))
const authority = await newAuthority()
const good = await nodeTexts(authority)

async function open(name: string, isMutual: boolean, texts = good) {
  const paths = pathsIn(directory, name)
  await writeTexts(paths, texts)
  const errors: object[] = []
  const log = { debug() {}, info() {}, warn() {}, error: (fields: object) => errors.push(fields) }
  const options = {
    listener: name,
    files: paths,
    isMutual,
    verifiesClients: isMutual,
    host: '127.0.0.1',
    log
  }
  return { paths, errors, files: await CredentialFiles.open(options) }
}

test('broken files leave the earlier ones in force, and are reported once', async () => {
  const { paths, errors, files } = await open('peer', true)
  for (const { texts, reason } of await brokenTexts(authority, good)) {
    await writeTexts(paths, texts)
    await files.reload('poll')
    await files.reload('poll')
    assert.match(files.failure ?? '', reason)
    assert.deepEqual(files.current.texts, good)
    assert.equal(errors.splice(0).length, 1)
    await writeTexts(paths, good)
    await files.reload('poll')
    assert.equal(files.failure, null)
  }
  await rm(paths.key)
  await files.reload('poll')
  assert.match(files.failure ?? '', /peer\.key cannot be read: there is no such file/)
})

test('files for clients alone may trust another CA than their own, but not lose it unnoticed', async () => {
  const { paths, files } = await open('http', false)
  const other = await newAuthority()
  await writeTexts(paths, { ...(await nodeTexts(other)), ca: good.ca })
  await files.reload('poll')
  assert.match(files.failure ?? '', /does not validate .* restart the node/)
  await writeTexts(paths, { ...good, ca: other.cert })
  await files.reload('poll')
  assert.equal(files.current.texts.ca, other.cert)
})

test('a flood of handshakes from one address does not delay another', () => {
  const pacer = new HandshakePacer()
  const waits = Array.from({ length: 1000 }, () => pacer.reserve('flood', 0, 3000))
  assert.equal(waits.filter((waitMs) => waitMs === 0).length, 50)
  assert.equal(waits.filter((waitMs) => waitMs !== null).length, 110)
  assert.equal(pacer.reserve('peer', 0, 3000), 0)
  assert.equal(pacer.reserve('flood', 4000, 3000), 0)
})

test('a certificate that is not valid yet is told apart from an expired one, because a restart mends it', async () => {
  await assert.rejects(open('early', true, await nodeTexts(authority, days(1, 2))), NotYetValid)
  const expired = open('late', true, await nodeTexts(authority, days(-2, -1)))
  await assert.rejects(expired, (thrown) => !(thrown instanceof NotYetValid))
})
