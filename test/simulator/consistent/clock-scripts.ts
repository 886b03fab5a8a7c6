import assert from 'node:assert/strict'
import type { Script, Stage } from './stage.ts'

const hourMs = 3_600_000
/** A round trip of the simulated network. */
const toleranceMs = 20

/** Watches for a while that these nodes have the true time, plus `offsetMs`. */
async function expectTime(s: Stage, names: string, forMs: number, offsetMs = 0): Promise<void> {
  for (let ms = 0; ms <= forMs; ms += 10) {
    for (const name of names) {
      const errorMs = s.node(name).clock.now() - s.cluster.sim.time.clock.now() - offsetMs
      assert.ok(Math.abs(errorMs) <= toleranceMs, `the time of ${name} is off by ${errorMs} ms`)
    }
    await s.wait(10)
  }
}

async function expectLeaseHeld(s: Stage, name: string): Promise<void> {
  await s.run(name, 'lease')
  assert.equal(s.k.lastValue, '1,', 'the first lease is still held')
}

async function start(s: Stage, names: string): Promise<void> {
  for (const name of names) void s.host(name).start()
  await s.cluster.until('they are ready', () =>
    [...names].every((name) => s.host(name).node?.lifecycle.isReady)
  )
}

/** Scripts for the cluster's time. A lease lasts for 30 s. */
export const clockScripts = {
  'a proposer with a wrong clock neither frees a lease nor prolongs it': {
    async play(s) {
      s.host('A').jumpClock(hourMs)
      await s.run('A', 'lease')
      s.host('A').jumpClock(hourMs)
      await expectLeaseHeld(s, 'A')
      s.host('A').jumpClock(-s.node('A').clock.report.wallMs)
      await s.wait(30_000)
      await s.run('A', 'get')
      assert.equal(s.k.lastValue, '')
    }
  },

  'a proposer whose time is ahead frees no lease': {
    async play(s) {
      await s.run('A', 'lease')
      s.host('A').skewTime(hourMs)
      await expectLeaseHeld(s, 'A')
      s.only('AB')
      await expectLeaseHeld(s, 'A')
    }
  },

  'a node whose clocks leap together expires no value': {
    async play(s) {
      s.connect('ABC')
      const { sim } = s.cluster
      const session = {
        contentType: 'text/plain',
        meta: [],
        value: Buffer.from('v'),
        ttlSeconds: 1800
      }
      await sim.settle(s.node('A').data.put('sessions', 'k', { ...session, w: 'all' }))
      await s.run('A', 'lease')
      s.host('A').leapClocks(hourMs)
      assert.equal(s.node('A').clock.agreedMs(), 0, 'A would collect what has expired in the leap')
      await expectLeaseHeld(s, 'B')
      await s.repair('ABC')
      await expectTime(s, 'ABC', 100)
      s.connect('ABC')
      const { state } = await sim.settle(s.node('A').data.get('sessions', 'k', { r: 'all' }))
      assert.equal(state, 'found')
    }
  },

  'a clock that is wrong after another has been corrected moves nothing': {
    async play(s) {
      s.host('A').jumpClock(hourMs)
      await expectTime(s, 'ABC', 3000)
      s.host('A').pause()
      s.host('A').jumpClock(-hourMs)
      s.host('B').jumpClock(hourMs)
      await expectTime(s, 'BC', 6000)
      await s.run('B', 'lease')
    }
  },

  'two clocks that disagree keep the time, also through restarts': {
    async play(s) {
      await s.run('A', 'lease')
      s.host('C').crash()
      s.host('A').jumpClock(hourMs)
      await expectLeaseHeld(s, 'A')
      for (const name of 'AB') {
        s.host(name).reboot()
        await start(s, name)
        await expectTime(s, 'AB', 1000)
      }
      for (const name of 'AB') s.host(name).crash()
      await start(s, 'A')
      await expectTime(s, 'A', 1000)
      await start(s, 'B')
      await s.catchUp('AB')
      await expectLeaseHeld(s, 'A')
    }
  },

  'two rebooted nodes whose clocks disagree wait for the third': {
    async play(s) {
      await s.run('A', 'lease')
      for (const name of 'ABC') s.host(name).reboot()
      s.host('A').jumpClock(hourMs)
      await start(s, 'AB')
      await s.catchUp('AB')
      assert.equal(await s.attempt('A', 'lease'), false)
      await start(s, 'C')
      await s.untilSettled()
      await expectLeaseHeld(s, 'A')
    }
  },

  'the time follows clocks that step together': {
    replicas: 4,
    async play(s) {
      for (const name of 'ABC') s.host(name).jumpClock(hourMs)
      await s.wait(3000)
      await expectTime(s, 'ABCD', 100, hourMs)
      for (const name of 'ABCD') s.host(name).jumpClock(-3 * hourMs)
      await s.wait(3000)
      await expectTime(s, 'ABCD', 100, -2 * hourMs)
      await s.run('D', 'lease')
    }
  }
} satisfies Record<string, Script>
