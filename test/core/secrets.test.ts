import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hash128 } from '../../core/hash.ts'
import { deriveKeys } from '../../core/secrets.ts'

const message = Buffer.from('the same message')

async function digestsOf(clusterName: string, secret: string): Promise<string[]> {
  const { handshake, context, tree } = await deriveKeys(clusterName, secret)
  return [handshake, context, tree].map((hasher) => hasher(message).subarray(0, 16).toHex())
}

test('keys differ by purpose, by the name of the cluster and by its secret', async () => {
  const digests = [
    ...(await digestsOf('anneal', 'secret')),
    ...(await digestsOf('anneal', 'secres')),
    ...(await digestsOf('anneal2', 'secret')),
    ...(await digestsOf('annealsecret', ''))
  ]
  assert.equal(new Set(digests).size, digests.length)
})

test('the same secret gives the same keys', async () => {
  assert.deepEqual(await digestsOf('anneal', 'secret'), await digestsOf('anneal', 'secret'))
})

test('without a secret the digests are still keyed, by the name of the cluster', async () => {
  const digests = await digestsOf('anneal', '')
  assert.ok(!digests.includes(hash128(message).toHex()))
  assert.notDeepEqual(digests, await digestsOf('else', ''))
})
