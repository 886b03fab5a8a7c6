import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { RemoteHints } from '../../../repair/tombstones/remote-hints.ts'
import { Reporter, type ReporterOptions } from '../../../repair/tombstones/reporter.ts'
import { counterOf, ended } from '../../../repair/tombstones/watermark-vector.ts'
import { makeActor } from '../../../storage/versions/version-vector.ts'
import { expectMarks } from '../../support/expect-marks.ts'
import { noReports } from '../open-replica.ts'

const reportOf = (member: string, upTo: number) => ({ member, upTo, lower: new Map() })

/** Node n1 in its incarnation `running.`, with the peers n2 and n3. */
function open(options: Partial<ReporterOptions> = {}) {
  const reports = noReports()
  const remoteHints = new RemoteHints()
  const defaults = {
    selfId: 'n1',
    dotGenerator: { incarnation: 'running.', counter: 7, ended: ['previous'] },
    hinted: () => new Map(),
    remoteHints,
    partitionsAwaiting: () => null,
    members: () => ({ others: ['n2', 'n3'], removed: ['n9'] })
  }
  const reporter = new Reporter({ ...defaults, ...options }, reports)
  /** Reports after these peers have answered that they hold no hints. */
  const reportAfter = (...peers: string[]) => {
    for (const peer of peers)
      remoteHints.ask(peer, [...reporter.refreshUnsettled().keys()])?.(new Map())
    reporter.report()
  }
  const counter = (id: string, partition = 0) =>
    counterOf(reports.vectorAt(reports.table, partition), id)
  return { reports, remoteHints, reporter, reportAfter, counter }
}

describe('a report', () => {
  test('stays below hinted writes, of ended incarnations too', () => {
    const { reportAfter, counter } = open({
      hinted: () => new Map([[2, new Map([['previous', 5]])]])
    })
    reportAfter('n2', 'n3')
    assert.deepEqual(
      [counter('previous', 2), counter('previous'), counter('running.', 2)],
      [4, ended, 7]
    )
  })

  test('claims nothing until the local hints are indexed', () => {
    const { reportAfter, counter } = open({ hinted: () => null })
    reportAfter('n2', 'n3')
    assert.deepEqual([counter('previous'), counter('running.')], [0, 0])
  })

  test('stays below the writes in flight of each incarnation', () => {
    const { remoteHints, reportAfter, counter } = open()
    remoteHints.beginWrite({ actor: makeActor('previous', 1), counter: 3 })
    remoteHints.beginWrite({ actor: makeActor('running.', 1), counter: 6 })
    reportAfter('n2', 'n3')
    assert.deepEqual([counter('previous'), counter('running.')], [2, 5])
  })

  test('ends forgotten incarnations and those of removed members once all peers have answered', () => {
    const { reports, reporter, reportAfter, counter } = open()
    const members = ['n1', 'n9', 'n2']
    reports.learn(new Map(members.map((member) => [`owner ${member}`, reportOf(member, 3)])))
    const counters = () => members.map((member) => counter(`owner ${member}`))
    reportAfter('n2')
    assert.deepEqual(counters(), [3, 3, 3])
    reportAfter('n3')
    assert.deepEqual(counters(), [ended, ended, 3])
    assert.deepEqual([...reporter.refreshUnsettled().keys()], ['running.'])
  })

  test('waits for a member that is down only where it is a fallback, or where hints were reported', () => {
    const { reports, reporter, reportAfter, counter } = open({
      partitionsAwaiting: (member) => (member === 'n3' ? [1] : null)
    })
    reports.learn(new Map([['previous', { ...reportOf('n1', 5), lower: new Map([[2, 3]]) }]]))
    const counters = () => [0, 1, 2].map((partition) => counter('previous', partition))
    reportAfter()
    assert.deepEqual(counters(), [5, 5, 3])
    reportAfter('n2')
    assert.deepEqual(counters(), [ended, 5, 3])
    assert.deepEqual(reporter.refreshAwaited(), ['n3'])
    reportAfter('n3')
    assert.deepEqual(counters(), [ended, ended, ended])
  })

  test('waits everywhere for a member that is down if the disk of the incarnation is lost', () => {
    const { reports, reportAfter, counter } = open({
      dotGenerator: { incarnation: 'running.', counter: 7, ended: [] },
      partitionsAwaiting: () => [1]
    })
    reports.learn(new Map([['previous', reportOf('n1', 5)]]))
    reportAfter('n2')
    assert.equal(counter('previous', 0), 5)
    reportAfter('n3')
    assert.equal(counter('previous', 0), ended)
  })

  test('awaits no answer about an incarnation that another member has settled', () => {
    const dotGenerator = { incarnation: 'running.', counter: 7, ended: [] }
    const { reports, remoteHints, reporter } = open({ dotGenerator })
    reports.learn(new Map([['removed.', reportOf('n9', 3)]]))
    remoteHints.ask('n2', ['removed.'])?.(new Map([[0, new Map([['removed.', 2]])]]))
    assert.deepEqual(reporter.refreshAwaited(), ['n2', 'n3'])
    reports.learn(new Map([['removed.', reportOf('n9', ended)]]))
    assert.deepEqual(reporter.refreshAwaited(), [])
  })

  test('omits an incarnation that has not written', () => {
    const { reports, reportAfter } = open({
      dotGenerator: { incarnation: 'running.', counter: 0, ended: [] }
    })
    reportAfter('n2', 'n3')
    assert.equal(reports.upTo('running.'), null)
  })

  test('ends an orphan only if all peers have answered and none has reported it', () => {
    const { reports, reportAfter, counter } = open()
    reports.orphans.add('orphaned').add('owner n3')
    reportAfter('n2')
    assert.equal(reports.upTo('orphaned'), null)
    reports.learn(new Map([['owner n3', reportOf('n3', 1)]]))
    reportAfter('n3')
    reportAfter('n2', 'n3')
    assert.deepEqual([counter('orphaned'), counter('owner n3')], [ended, 1])
  })

  test('stays below a hint that an orphan left between the answers of two peers', (t) => {
    expectMarks(t, 'an orphan waits until its hints are located')
    const { reports, remoteHints, reportAfter, counter } = open()
    reports.orphans.add('orphaned')
    reportAfter('n2')
    const answerLate = remoteHints.ask('n2', ['orphaned'])
    // The orphan still runs on n3. It leaves a hint on n2, and then n3 loses its disk.
    reportAfter('n3')
    reportAfter('n3')
    answerLate?.(new Map())
    reportAfter()
    remoteHints.ask('n2', ['orphaned'])?.(new Map([[2, new Map([['orphaned', 5]])]]))
    reportAfter()
    assert.deepEqual([counter('orphaned', 2), counter('orphaned')], [4, ended])
  })

  test('asks again about a supposed orphan when its member is removed', () => {
    let members = { others: ['n2', 'n3'], removed: ['n9'] }
    const { reports, reportAfter, counter } = open({ members: () => members })
    reports.orphans.add('owner n3')
    reportAfter('n2')
    reports.learn(new Map([['owner n3', reportOf('n3', 1)]]))
    members = { others: ['n2'], removed: ['n3'] }
    reportAfter()
    assert.equal(counter('owner n3'), 1)
    reportAfter('n2')
    assert.equal(counter('owner n3'), ended)
  })
})

describe('archiving', () => {
  const ids = Array.from({ length: 20 }, (_, i) => String(i).padStart(8, '0'))
  const settled = new Map(ids.map((id) => [id, reportOf('n2', ended)]))

  test('replaces settled reports only, and changes no counter', () => {
    const { reports, reporter, counter } = open()
    reports.learn(settled)
    reports.learn(new Map([['hinted..', { ...reportOf('n2', ended), lower: new Map([[0, 4]]) }]]))
    assert.equal(reporter.archive(), true)
    reports.learn(settled)
    assert.equal(reports.table.size, 2)
    assert.ok(ids.every((id) => counter(id) === ended))
    assert.deepEqual([counter('hinted..'), counter('unknown.')], [4, 0])
  })
})
