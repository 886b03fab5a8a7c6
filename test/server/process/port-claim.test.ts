import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { claimPort } from '../../../server/process/port-claim.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'

const onLinux = { skip: process.platform !== 'linux' && 'only Linux shares ports' }

/** The kernel would let the listeners of these addresses share a port, and give some clients of one to the other. */
const overlapping = [
  ['127.0.0.1', '127.0.0.1'],
  ['0.0.0.0', '127.0.0.1'],
  ['0.0.0.0', '[::ffff:127.0.0.1]'],
  ['127.0.0.1', '[::ffff:7f00:1]'],
  ['[::]', '127.0.0.1'],
  ['[::]', '0.0.0.0'],
  ['[0::0]', '[::1]']
]
const separate = [
  ['127.0.0.1', '127.0.0.2'],
  ['127.0.0.1', '[::1]'],
  ['0.0.0.0', '[::1]']
]

async function claim(t: TestContext, address: string): Promise<void> {
  const held = await claimPort(address)
  t.after(() => held.close())
}

for (const hosts of overlapping) {
  test(`${hosts.join(' and ')} do not share a port`, onLinux, async (t) => {
    for (const [first, second] of [hosts, hosts.toReversed()]) {
      const [port] = await freePorts(1)
      const held = await claimPort(`${first}:${port}`)
      const refused = assert.rejects(claim(t, `${second}:${port}`), /another Anneal server uses/)
      await refused.finally(() => held.close())
      // The refused server has left no claim behind.
      await claim(t, `${first}:${port}`)
    }
  })

  test(`${hosts.join(' and ')} do not share a port at the same moment`, onLinux, async (t) => {
    const [port] = await freePorts(1)
    const results = await Promise.allSettled(hosts.map((host) => claim(t, `${host}:${port}`)))
    assert.ok(results.some(({ status }) => status === 'rejected'))
  })
}

for (const hosts of separate) {
  test(`${hosts.join(' and ')} may have the same port`, onLinux, async (t) => {
    const [port] = await freePorts(1)
    await Promise.all(hosts.map((host) => claim(t, `${host}:${port}`)))
  })
}

test('a wildcard leaves other ports alone', onLinux, async (t) => {
  const [one, other] = await freePorts(2)
  await Promise.all([claim(t, `[::]:${one}`), claim(t, `127.0.0.1:${other}`)])
})
