import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RepairRun } from '../../../../repair/schedule/repair-run.ts'
import {
  systemClock as clock,
  systemRandom as random
} from '../../../../server/process/system-ports.ts'
import { History } from '../../../../server/status/history/history.ts'
import { repairEvents } from '../../../../server/status/history/repair-events.ts'
import { memoryTable } from '../../cluster/table/memory-table.ts'

test('a repair that has not reached every replica is recorded as incomplete', () => {
  const history = new History({
    selfId: 'n1',
    clock,
    random,
    table: memoryTable(),
    spread() {}
  })
  const { onRun: onEnd } = repairEvents('n1', history)
  const options = {
    mode: 'full',
    dryRun: false,
    explanation: null,
    peers: [],
    keysIn: () => 0,
    clock,
    random
  } as const
  new RepairRun({ ...options, id: 'a', skipped: [], onEnd })
  new RepairRun({ ...options, id: 'b', skipped: ['n2'], onEnd })
  assert.deepEqual(
    history.entries.map(({ outcome, detail }) => `${outcome}: ${detail}`),
    ['done: 0 differences', 'incomplete: 0 differences; not reached: n2']
  )
})
