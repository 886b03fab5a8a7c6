/** What the lock of every client must do when requests and answers are lost. The clients may run a scenario at the same time. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { AnnealClient } from '../../client/index.ts'
import type { Ask } from './adapters.ts'
import type { LossyProxy } from './lossy-proxy.ts'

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
  async 'a lock finds out what its writes with lost answers have done'({ ask, proxy, at, rival }) {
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
      rival.lock(...at, patiently).then((lock) => order.push(lock ? 'taken' : 'held'))
    ])
    assert.deepEqual(order, ['lost', 'taken'])
    proxy.isSilent = false
    assert.equal(await ask('release'), false)
  }
}
