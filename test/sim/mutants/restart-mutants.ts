import type { Mutant } from './mutant.ts'

/** Breaks the rules of docs/decisions/0022-restarts.md. */
export const restartMutants: readonly Mutant[] = [
  {
    name: 'idle-incarnation-reported',
    rule: 'An incarnation is reported only after its first write.',
    test: 'test/repair/tombstones/reporter.test.ts',
    edits: [
      {
        file: 'repair/tombstones/reporter.ts',
        find: 'if (dotGenerator.counter > 0) found',
        replace: 'found'
      }
    ]
  },
  {
    name: 'first-write-not-recorded',
    rule: "The batch of an incarnation's first write records the incarnation.",
    test: 'test/storage/rows/store-incarnation.test.ts',
    edits: [
      {
        file: 'storage/versions/dot-generator.ts',
        find: 'this.#counter === 0 || this.#recorded === this.#incarnation',
        replace: 'true'
      }
    ]
  },
  {
    name: 'unsettled-report-archived',
    rule: 'Only settled incarnations are archived.',
    test: 'test/repair/tombstones/reporter.test.ts',
    edits: [
      {
        file: 'repair/tombstones/reporter.ts',
        find: 'isSettled(report) && id !==',
        replace: 'report.upTo === ended && id !=='
      }
    ]
  },
  {
    name: 'archived-during-upgrade',
    rule: 'Archiving waits until all members are upgraded.',
    test: 'test/repair/tombstones/reporter.test.ts',
    edits: [
      { file: 'repair/tombstones/reporter.ts', find: '|| !this.#isClusterUpgraded()', replace: '' }
    ]
  },
  {
    name: 'archived-report-relearned',
    rule: 'A table drops the entries that one of its archives contains.',
    test: 'test/repair/tombstones/reporter.test.ts',
    edits: [
      { file: 'repair/tombstones/report-table.ts', find: 'merged.delete(id)', replace: 'continue' }
    ]
  },
  {
    name: 'archive-not-searched',
    rule: 'A watermark covers the incarnations in its archives.',
    test: 'test/repair/tombstones/incarnation-archives.test.ts',
    edits: [
      {
        file: 'repair/tombstones/watermark-vector.ts',
        find: 'watermark.archives?.isArchivedIn(watermark, id)',
        replace: 'false'
      }
    ]
  },
  {
    name: 'archive-not-saved',
    rule: 'Archives survive a restart.',
    test: 'test/repair/tombstones/restarts.slow.test.ts',
    edits: [
      {
        file: 'repair/tombstones/open-watermarks.ts',
        find: 'return store.saveArchive(change.archive)',
        replace: 'return;'
      }
    ]
  },
  {
    name: 'unknown-archive-proven',
    rule: 'A node proves a table only if it has all its archives.',
    test: 'test/repair/tombstones/incarnation-archives.test.ts',
    edits: [
      {
        file: 'repair/tombstones/watermark-facts.ts',
        find: 'this.#watermarks.reports.missingArchives(table).length > 0',
        replace: 'false'
      }
    ]
  },
  {
    name: 'unknown-archive-means-old-disk',
    rule: 'A floor with an unknown archive does not show that a disk is old.',
    test: 'test/repair/tombstones/incarnation-archives.test.ts',
    edits: [
      {
        file: 'repair/ingest/peer-check.ts',
        find: "isOpaque ? 'unknown' : 'lowFloor'",
        replace: "'lowFloor'"
      }
    ]
  },
  {
    name: 'orphan-reported-early',
    rule: 'An orphan is reported only after all members have answered about it.',
    test: 'test/repair/tombstones/reporter.test.ts',
    edits: [
      {
        file: 'repair/tombstones/reporter.ts',
        find: 'if (areHintsKnown) table',
        replace: 'table'
      }
    ]
  },
  {
    name: 'orphan-ended-on-old-answers',
    rule: "Only answers from after an orphan's end locate its hints.",
    test: 'test/repair/tombstones/reporter.test.ts',
    edits: [
      { file: 'repair/tombstones/reporter.ts', find: 'remoteHints.forgetAnswers(id)', replace: '' }
    ]
  },
  {
    name: 'orphan-never-ended',
    rule: 'An unreported incarnation is ended when a tombstone needs it.',
    test: 'test/repair/tombstones/restarts.slow.test.ts',
    edits: [
      {
        file: 'repair/tombstones/collection.ts',
        find: 'watermarks.reports.noteOrphans(version)',
        replace: ''
      }
    ]
  }
]
