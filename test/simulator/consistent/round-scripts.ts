/** Scripts for the versions that a proposer remembers, and for the detour around a cut link. */
import assert from 'node:assert/strict'
import { sumOf } from '../../../core/lists.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import { CommandHistory } from './command-history.ts'
import type { Script, Stage } from './stage.ts'

const hourMs = 3_600_000
const names = Array.from({ length: 40 }, (_, i) => `key-${i}`)
const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v') }

const rowOn = (s: Stage, name: string) => s.host(name).disk.peek(s.k.key.id)

/** Returns the kinds of the requests for votes that any node sends during `work`. */
async function questionsOf(s: Stage, work: () => Promise<unknown>): Promise<string[]> {
  const questions: string[] = []
  s.hold((_from, _to, kind) => {
    if (/^(readAccepted|confirm|accept)$/.test(kind)) questions.push(kind)
    return false
  })
  await work()
  return questions.splice(0)
}

const takeoversOf = (s: Stage) =>
  sumOf(s.cluster.running, ({ requests }) => requests.commands.proposer.counters.takeovers)

/** Cuts the link between A and B, and lets the nodes take turns with commands until B has been displaced. */
async function cutAndDisplace(s: Stage): Promise<void> {
  s.connect('ABC')
  await s.run('A', 'put')
  s.cluster.sim.network.cut(s.id('A'), s.id('B'))
  await s.wait(8000)
  for (const name of 'BABA') await s.run(name, 'append')
}

export const roundScripts = {
  'a remembered key takes one round trip': {
    async play(s) {
      await s.run('A', 'put')
      assert.deepEqual(await questionsOf(s, () => s.run('A', 'append')), ['accept', 'accept'])
      assert.deepEqual(await questionsOf(s, () => s.run('A', 'lease')), ['confirm'])
      for (const name of 'BC') {
        s.hold((_from, to) => to === name)
        const answer = s.k.run(s.node('A'), { kind: 'get', timeoutMs: 100 })
        assert.equal(await s.cluster.sim.settle(answer), null, `a read does not wait for ${name}`)
      }
    }
  },

  'the reads of one tick share a confirmation, which needs all their ballots': {
    cachesRows: true,
    async play(s) {
      const { sim } = s.cluster
      const others = names.map((name) => new CommandHistory(sim, name, 0))
      const other = others.find(({ partition }) => partition !== s.k.partition) ?? assert.fail()
      const getBoth = () =>
        sim.settle(
          Promise.all(
            [other, s.k].map((key) => key.run(s.node('A'), { kind: 'get', timeoutMs: 3000 }))
          )
        )
      for (const key of [other, s.k]) await s.run('A', 'put', key)
      assert.deepEqual(await questionsOf(s, getBoth), ['confirm'])
      s.only('BC')
      await s.run('B', 'append')
      s.only('ABC')
      assert.deepEqual(await getBoth(), [null, null])
    }
  },

  'the reads of one tick need no row, whatever their replicas': {
    members: 5,
    cachesRows: true,
    async play(s) {
      const { data } = s.node('A')
      const forAll = (request: (name: string) => Promise<unknown>) =>
        s.cluster.sim.settle(Promise.all(names.map(request)))
      s.connect('ABCDE')
      await forAll((name) => data.put('consistent', name, value))
      await s.wait(300)
      const questions = await questionsOf(s, () =>
        forAll((name) => data.get('consistent', name, {}))
      )
      assert.deepEqual(new Set(questions), new Set(['confirm']))
    }
  },

  'a new term remembers nothing': {
    async play(s) {
      await s.run('A', 'put')
      s.only('BC')
      await s.run('B', 'append')
      s.only('AC')
      await s.run('A', 'get', s.l)
      await s.run('A', 'append')
    }
  },

  'a value with an expiry makes the proposer forget its predecessor': {
    async play(s) {
      await s.run('A', 'delete')
      const tombstone = rowOn(s, 'A')
      await s.run('A', 'lease')
      s.revertRow('A', tombstone)
      await s.run('A', 'get')
      assert.equal(s.k.lastValue, '2,')
    }
  },

  'a deposed proposer answers no read of a key that it remembers': {
    async play(s) {
      await s.run('A', 'put')
      s.only('BC')
      await s.run('B', 'append')
      s.only('ABC')
      await s.run('A', 'get')
    }
  },

  'a proposer that has missed a drop answers no read of a key that it remembers': {
    cachesRows: true,
    async play(s) {
      const { sim } = s.cluster
      const { data, cluster } = s.node('A')
      const buckets = ['other', 'consistent']
      s.connect('ABC')
      await sim.settle(changeBucket(s.node('A'), 'other', { type: 'consistent' }))
      await s.wait(1000)
      s.only('ABC')
      for (const bucket of buckets) await sim.settle(data.put(bucket, 'x', value))
      cluster.buckets.merge = () => true
      s.connect('ABC')
      await sim.settle(dropBucket(s.node('B'), 'consistent'))
      s.only('ABC')
      const reads = await sim.settle(
        Promise.allSettled(buckets.map((one) => data.get(one, 'x', {})))
      )
      assert.deepEqual(
        reads.map(({ status }) => status),
        ['fulfilled', 'rejected']
      )
    }
  },

  'a proposer whose time is ahead reads a lease as held': {
    async play(s) {
      await s.run('A', 'lease')
      s.host('A').skewTime(hourMs)
      await s.run('A', 'get')
      assert.equal(s.k.lastValue, '1,')
    }
  },

  'a proposer whose time is behind grants a whole lease': {
    async play(s) {
      await s.run('A', 'delete')
      await s.wait(40_000)
      s.host('A').skewTime(-40_000)
      await s.run('A', 'lease')
      await s.run('A', 'get')
      assert.equal(s.k.lastValue, '2,')
    }
  },

  'a proposer whose time is wrong refuses no id': {
    async play(s) {
      await s.run('A', 'put')
      s.host('A').skewTime(hourMs)
      const repeat = { afterMs: 1000, through: () => undefined }
      const answer = s.k.run(s.node('A'), { kind: 'append', timeoutMs: 1000, repeat })
      assert.equal(await s.cluster.sim.settle(answer), null)
    }
  },

  'a cut link does not make two proposers compete': {
    async play(s) {
      await cutAndDisplace(s)
      const before = takeoversOf(s)
      for (const name of 'BAC'.repeat(20)) await s.run(name, 'append')
      assert.equal(takeoversOf(s), before)
    }
  },

  'a displaced proposer does not wait for a vote across a cut link': {
    async play(s) {
      await s.run('A', 'put')
      s.only('BC')
      await s.run('B', 'append')
      s.connect('ABC', 'askBallots', 'reconcile')
      s.cluster.sim.network.cut(s.id('A'), s.id('B'))
      const answer = s.k.run(s.node('A'), { kind: 'append', timeoutMs: 1500 })
      assert.equal(await s.cluster.sim.settle(answer), null)
    }
  },

  'a detour ends when the proposer behind it dies': {
    async play(s) {
      await cutAndDisplace(s)
      s.host('A').crash()
      await s.run('B', 'append')
      const before = takeoversOf(s)
      for (const name of 'CB'.repeat(5)) await s.run(name, 'append')
      assert.equal(takeoversOf(s), before)
    }
  }
} satisfies Record<string, Script>
