import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noCounters } from '../../../repair/anti-entropy/session-outcome.ts'
import { SessionTotals } from '../../../repair/schedule/session-totals.ts'

test('the totals of a node do not fall when a member leaves', () => {
  const totals = new SessionTotals({
    outgoing: { inFlight: [] },
    incoming: { inProgress: [] }
  })
  for (const peer of ['n2', 'n3'])
    totals.addIncoming({ ...noCounters, peer, scope: 'allKeys', proven: [], rowsRead: 5 })
  totals.forget('n3')
  assert.deepEqual([totals.all.rowsRead, [...totals.byPeer.keys()]], [10, ['n2']])
})
