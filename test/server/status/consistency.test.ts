import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeCluster } from '../../../server/status/describe-cluster.ts'
import { type FakeNode, fakeView } from './fake-view.ts'

const overviewOf = (...nodes: FakeNode[]) => describeCluster(fakeView(nodes)).overview
const behind = (backlog: number, divergingPerSecond: number, convergingPerSecond: number) => ({
  entropy: [
    {
      node: 'n3',
      region: '',
      backlog,
      divergingPerSecond,
      convergingPerSecond,
      lacksHints: false,

      hinted: []
    }
  ]
})
const halfDone = {
  keys: { counts: [5, 5, 5, 0], live: [5, 5, 5, 0] },
  repairs: [
    {
      ...{ id: 'r1', kind: 'incremental', peers: ['n1'], startedMs: 1, progress: 0.7, reason: '' },
      ...{
        partitionsDone: 3,
        partitionsTotal: 4,
        etaSeconds: 1,
        rowsRead: 0,
        differences: 9,
        rows: 9,
        bytes: 1
      },
      sessions: [{ peer: 'n1', differing: [3], copied: [1, 2], receiver: 'n3' }]
    }
  ]
}

test('the sentence about the differences advances with the map', () => {
  const { replicas } = overviewOf({}, {}, { answer: halfDone })
  assert.match(
    replicas.summary,
    /in 3 of 4 partitions \(2 of them have been copied, but not verified yet\)$/
  )
})

test('divergence is a problem only if it outgrows repair, and then a repair has no time left', () => {
  const during = (figures: ReturnType<typeof behind>) => {
    const { findings, repairs } = overviewOf({ figures }, {}, { answer: halfDone })
    return [
      findings.find(({ text }) => text.startsWith('divergence'))?.text,
      repairs[0]?.etaSeconds
    ]
  }
  assert.deepEqual(during(behind(937, 29.7, 1.4)), [
    'divergence grows faster than repair removes it: n3 misses 29.7 writes a second, and repair delivers 1.4',
    null
  ])
  assert.deepEqual(during(behind(937, 0, 0)), [undefined, 1], 'a backlog was only discovered')
  assert.deepEqual(during(behind(937, 31, 30)), [undefined, 1], 'repair keeps up')
  assert.deepEqual(during(behind(60, 40, 20)), [undefined, 1], 'the hints are on their way')
})

test('different numbers of keys are no backlog while the replicas count as equal', () => {
  assert.deepEqual(overviewOf({}, {}, { answer: { keys: halfDone.keys } }).entropy, [])
})

test('the backlog is described with its trend', () => {
  const summaryOf = (figures: ReturnType<typeof behind>) =>
    overviewOf({ figures }, {}, {}).entropy[0]?.summary
  assert.equal(
    summaryOf(behind(1, 32.1, 32)),
    'n3 is at least 1 row behind, and the backlog is not shrinking'
  )
  assert.equal(
    summaryOf(behind(800, 52, 32)),
    'n3 is at least 800 rows behind, and the backlog grows by 20 rows a second'
  )
  assert.equal(
    summaryOf(behind(800, 0, 40)),
    'n3 is at least 800 rows behind, and will have caught up in 20 s'
  )
})

test('a replica that differs because its disk is full is not advised to repair', () => {
  const peer = { peer: 'n3', partitions: [0], equalMs: [0], differsMs: [Date.now()] }
  const ledger = { peers: [{ ...peer, missed: [], reason: 'a row was refused' }] }
  const full = { facts: { diskRefusal: 'the disk of n3 is full' }, verifiedSeconds: null }
  const { findings } = overviewOf({ answer: { ledger } }, {}, full)
  const { advice } = findings.find(({ kind }) => kind === 'differences') ?? {}
  assert.match(advice ?? '', /^free or add disk space on n3/)
})

test('a dry run is no reason why a difference stays', () => {
  const found = (reason: string) => {
    const peer = {
      peer: 'n1',
      partitions: [0],
      equalMs: [0],
      differsMs: [Date.now()],
      missed: [],
      reason
    }
    return overviewOf({}, { answer: { ledger: { peers: [peer] } } }).findings[0]?.text ?? ''
  }
  assert.match(found('a dry run ships nothing'), /no repair is working on$/)
  assert.match(found('a row was refused'), /no repair is working on \(a row was refused\)$/)
})

test('the sender of a repair is not blamed for a partition whose receipt is not counted yet', () => {
  const sessions = [{ peer: 'n3', differing: [0, 3], copied: [], receiver: '' }]
  const repairs = halfDone.repairs.map((repair) => ({ ...repair, sessions }))
  const { health } = overviewOf({}, { answer: { repairs } }, { answer: { keys: halfDone.keys } })
  assert.match(health.summary, /, and n3 is catching up$/)
})

test('a backlog has no trend and no end while a member is down', () => {
  for (const figures of [behind(40, 3, 0), behind(40, 0, 270)]) {
    const [entropy] = overviewOf({ figures }, {}, { isDown: true }).entropy
    assert.equal(
      entropy?.summary,
      'n3 is at least 40 rows behind, and repair is waiting for n3 to come back'
    )
    assert.equal(entropy?.etaSeconds, null)
  }
})

test('the replicas count as verified only if none is down, differs or has hints waiting', () => {
  const hints = [{ target: 'n3', count: 1, bytes: 1, oldestSeconds: 1 }]
  assert.notEqual(overviewOf({}, {}, {}).replicas.verifiedAt, null)
  for (const third of [{ isDown: true }, { answer: halfDone }]) {
    assert.equal(overviewOf({}, {}, third).replicas.verifiedAt, null)
  }
  assert.equal(overviewOf({ figures: { hints } }, {}, {}).replicas.verifiedAt, null)
})

test('a cluster is not healthy while a replica does not vote or has unrepaired damage', () => {
  const votes = { abstentions: [1], unsound: [], unsettled: 1 }
  for (const facts of [{ votes }, { votes: { ...votes, unsound: [1] } }, { unrepaired: 1 }]) {
    const { health } = overviewOf({}, { facts }, {})
    assert.equal(health.state, 'recovering')
    assert.match(health.summary, /n2 is catching up$/)
  }
})

test('a restart is no divergence that outgrows repair', () => {
  const during = (n3: FakeNode) =>
    overviewOf({ figures: behind(937, 29.7, 0) }, {}, n3).findings.map(({ text }) => text)
  assert.deepEqual(during({ isDown: true }), ['n3 is down'])
  assert.deepEqual(during({ facts: { startedMs: Date.now() - 1000 } }), [])
})

test('a cluster is not healthy while a node counts its rows, and shows no part of its keys as all', () => {
  const counting = { answer: { keys: { counts: [], live: [] } } }
  const one = overviewOf({}, {}, counting)
  assert.deepEqual([one.health.state, one.replicas.keys], ['recovering', 20])
  assert.equal(overviewOf(counting, counting, counting).replicas.keys, null)
})
