import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ProcessStanding } from '../../../server/process/supervisor-link.ts'
import { chooseListeners } from '../../../server/supervisor/choose-listeners.ts'

test('the best processes listen on the shared port, and it never closes in between', () => {
  const listeners = (...given: [ProcessStanding, boolean][]) => {
    const processes = given.map(([standing, takesClients]) => ({
      report: { kind: 'report', standing, takesClients, isFinished: false } as const
    }))
    const chosen = chooseListeners(processes)
    return processes.map((one) => chosen.has(one))
  }
  assert.deepEqual(listeners(['member', true], ['outside', true]), [true, false])
  assert.deepEqual(listeners(['member', false], ['unready', true]), [true, true])
  assert.deepEqual(listeners(['unready', false], ['unready', true]), [false, true])
})
