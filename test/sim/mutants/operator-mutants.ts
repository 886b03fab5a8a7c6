import { busyOperators } from '../situations.ts'
import type { Mutant } from './mutant.ts'

/** Mutants of admin operations and metrics. */
export const operatorMutants: readonly Mutant[] = [
  {
    name: 'pause-forgotten',
    rule: 'Paused background repair stays paused after a restart.',
    situation: busyOperators,
    edits: [
      {
        file: 'server/node/open-repair.ts',
        find: 'Uint8Array.of(paused ? 1 : 0)',
        replace: 'Uint8Array.of(paused ? 0 : 0)'
      }
    ]
  },
  {
    name: 'cancelled-repair-continues',
    rule: 'A cancelled repair writes no more rows.',
    test: 'test/repair/schedule/repair-service.test.ts',
    edits: [
      {
        file: 'repair/schedule/repair-runs.ts',
        find: "'the repair was cancelled', id)",
        replace: "'the repair was cancelled', '')"
      }
    ]
  },
  {
    name: 'dry-run-ships',
    rule: 'A dry run transfers no rows.',
    edits: [
      {
        file: 'repair/anti-entropy/initiator/leaf-repair.ts',
        find: '  if (!context.spec.dryRun) await transferRows(context, transfers.flat())\n',
        replace: '  await transferRows(context, transfers.flat())\n'
      }
    ]
  },
  {
    name: 'failed-read-repair-counts-as-repaired',
    rule: 'A read repair counts only after the replica has accepted it.',
    test: 'test/server/node/metrics/failure-metrics.test.ts',
    edits: [
      {
        file: 'server/requests/read/read-coordinator.ts',
        find: "done(outcome.kind === 'acknowledged')",
        replace: 'done(true)'
      }
    ]
  },
  {
    name: 'failed-session-counts-as-done',
    rule: 'Sessions are counted by outcome.',
    test: 'test/server/node/metrics/failure-metrics.test.ts',
    edits: [
      {
        file: 'repair/schedule/session-totals.ts',
        find: '[outcome.end]: before.ends[outcome.end] + 1',
        replace: 'done: before.ends.done + 1'
      }
    ]
  }
]
