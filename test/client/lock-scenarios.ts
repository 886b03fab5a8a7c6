/** What the writes and the lock of every client must do when requests and answers are lost. The clients may run a scenario at the same time. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { AnnealClient } from '../../client/index.ts'
import type { Ask } from './adapters.ts'
import type { LossyProxy } from './lossy-proxy.ts'
import { has } from './scenarios.ts'

interface LockStage {
  /** A client that is connected through the proxy. */
  readonly ask: Ask
  readonly proxy: LossyProxy
  /** A key in a consistent bucket. */
  readonly at: [bucket: string, key: string]
  /** A client that reaches the cluster directly. */
  readonly rival: AnnealClient
}

const forAnHour = { ttl: 3600 }
const patiently = { ttlSeconds: 3600, waitSeconds: 60 }

export const lockScenarios: Record<string, (stage: LockStage) => Promise<void>> = {
  async 'a write whose answer is lost is applied once, and has its result'({ ask, proxy, at }) {
    proxy.next = { PUT: 'lose', POST: 'lose', DELETE: 'lose' }
    assert.equal((await ask('put', [...at, '1'], { if_none_match: '*' })).error, undefined)
    const counted = await ask('increment', [...at, 1])
    has(counted, { value: '2' })
    has(await ask('get', at), { value: '2', etag: counted.etag })
    assert.equal((await ask('delete', at, { if_match: counted.etag })).error, undefined)
  },

  async 'a first attempt that arrives after its repeat has no effect'({ ask, proxy, at }) {
    proxy.next = { POST: 'delay' }
    assert.equal(await ask('touch', at, forAnHour), null)
    proxy.next = { POST: 'delay' }
    has(await ask('increment', [...at, 1]), { value: '1' })
    await proxy.deliverDelayed()
    has(await ask('get', at), { value: '1', expires: null })
  },

  async 'a lost answer of a plain bucket leaves the outcome unknown'({ ask, proxy, at: [, key] }) {
    proxy.next = { PUT: 'lose' }
    has(await ask('put', ['plain', key, 'v']), { error: 'unreachable', mayBeApplied: true })
    has(await ask('get', ['plain', key]), { kind: 'value', value: 'v' })
  },

  async 'a lock survives the loss of the answers to its writes'({ ask, proxy, at, rival }) {
    proxy.next = { PUT: 'lose', POST: 'lose' }
    assert.match(await ask('lock', at, forAnHour), /^\d+$/)
    const held = await rival.get(...at)
    assert.ok(held.kind === 'value')
    assert.ok(Date.parse(held.expires ?? '') - Date.parse(held.lastModified) > 3_000_000)
    proxy.next = { POST: 'lose', DELETE: 'lose' }
    assert.deepEqual([await ask('renew'), await ask('release')], [true, true])
    assert.equal((await rival.get(...at)).kind, 'missing')
  },

  async 'a lock names its holder, and excludes a holder of the same name'({ ask, at, rival }) {
    await ask('lock', at, { ...forAnHour, holder: 'Zoë' })
    const held = await rival.get(...at)
    assert.equal(held.kind === 'value' && held.text(), 'Zoë')
    assert.equal(await ask('lock', at, { ...forAnHour, holder: 'Zoë' }), null)
    await rival.delete(...at)
    assert.ok(await rival.lock(...at, { ...patiently, holder: 'Zoë' }))
    assert.deepEqual([await ask('renew'), await ask('is_held')], [false, false])
    assert.equal(await ask('release'), false)
    assert.equal((await rival.get(...at)).kind, 'value')
  },

  async 'a claim that arrives after the release does not block a lock for a lease'(stage) {
    const { ask, proxy, at, rival } = stage
    proxy.next = { PUT: 'delay' }
    await ask('lock', at, forAnHour)
    assert.equal(await ask('release'), true)
    await proxy.deliverDelayed()
    assert.ok(await rival.lock(...at, patiently))
  },

  async 'a lease that has ended before its answer arrives is not handed out'(stage) {
    const { ask, proxy, at } = stage
    let leases = 0
    proxy.on('POST', () => leases++)
    proxy.next = { POST: 'late' }
    await ask('lock', at, { ttl: 1 })
    assert.ok(leases > 1)
  },

  async 'a cancelled attempt releases the lock that it has taken'({ ask, proxy, at, rival }) {
    proxy.next = { POST: 'withhold' }
    const taken = once(proxy, 'POST')
    // A blocking call cannot be cancelled.
    if (!(await ask('start_lock', at, forAnHour))) return
    await taken
    await ask('cancel')
    assert.ok(await rival.lock(...at, patiently))
  },

  async 'a lock renews itself, and knows of its loss before a rival can take it'(stage) {
    const { ask, proxy, at, rival } = stage
    await ask('lock', at, { ttl: 6, auto_renew: true })
    proxy.next = { POST: 'ignore' }
    // These renewals take longer than the first lease.
    for (let renewals = 0; renewals < 3; renewals++) await once(proxy, 'POST')
    assert.equal(await ask('is_held'), true)
    proxy.isSilent = true
    const order: string[] = []
    await Promise.all([
      ask('wait_until_lost').then(() => order.push('lost')),
      rival.lock(...at, patiently).then(() => order.push('taken'))
    ])
    assert.deepEqual(order, ['lost', 'taken'])
    proxy.isSilent = false
    assert.equal(await ask('release'), false)
  }
}
