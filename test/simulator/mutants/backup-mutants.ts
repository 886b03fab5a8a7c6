import type { Mutant } from './mutant.ts'

/** Each mutant drops a rule of the restore in docs/internals/architecture.md#backups. */
export const backupMutants: readonly Mutant[] = [
  {
    name: 'restore-outlives-its-lease',
    rule: 'A restore writes only while it has the lease.',
    caughtBy: ['script'],
    script: 'a restore that was frozen writes nothing after another has finished',
    edits: [
      {
        file: 'backup/read/restore-lease.ts',
        find: 'if (this.#isValid) return this.#untilMs',
        replace: 'if (true) return Infinity'
      }
    ]
  },
  {
    name: 'lease-is-taken-at-once',
    rule: 'A restore waits until the lease of another has expired.',
    caughtBy: ['script'],
    script: 'a restore that was frozen writes nothing after another has finished',
    edits: [
      { file: 'backup/read/restore-lease.ts', find: 'polls === pollsUntilExpired', replace: 'true' }
    ]
  },
  {
    name: 'lease-needs-no-majority',
    rule: 'A renewal counts only if a majority has it.',
    caughtBy: ['script'],
    script: 'a restore that was cut off writes nothing after another has finished',
    edits: [
      {
        file: 'backup/read/restore-lease.ts',
        find: 'await this.#write({ isClaimed: true, renewedMs: Math.floor(this.#job.nowMs()) })',
        replace:
          'this.#write({ isClaimed: true, renewedMs: Math.floor(this.#job.nowMs()) }).catch(() => {})'
      }
    ]
  },
  {
    name: 'late-renewal-counts',
    rule: 'A renewal counts only if it ends before the lease.',
    caughtBy: ['script'],
    script: 'a late renewal does not revive a lease',
    edits: [
      {
        file: 'backup/read/restore-lease.ts',
        find: 'if (this.#isValid) this.#untilMs =',
        replace: 'this.#untilMs ='
      }
    ]
  },
  {
    name: 'write-outlives-the-lease',
    rule: 'The deadline of a write lies within the lease.',
    caughtBy: ['script'],
    script: 'a write of a restore that arrives after the lease is refused',
    edits: [
      {
        file: 'backup/read/slice-worker.ts',
        find: 'Math.min(usualMs, writableUntilMs())',
        replace: 'Math.max(usualMs, writableUntilMs())'
      }
    ]
  },
  {
    name: 'unknown-write-is-repeated-at-once',
    rule: 'A write with an unknown outcome ends at its deadline.',
    caughtBy: ['script'],
    script: 'a write with an unknown outcome cannot start after its restore is done',
    edits: [
      {
        file: 'backup/read/slice-worker.ts',
        find: 'if (mayTakeEffect(thrown))',
        replace: 'if (false)'
      }
    ]
  },
  {
    name: 'claim-ignores-the-others',
    rule: 'A node reads the other claims after it has written its own.',
    caughtBy: ['script'],
    script: 'of two restores that start at once, one runs',
    edits: [
      {
        file: 'backup/read/restore-lease.ts',
        find: 'isDeepStrictEqual(others(table.known()), others(expired))',
        replace: 'true'
      }
    ]
  },
  {
    name: 'restore-runs-after-a-later-one',
    rule: 'A restore is refused if another has run since its request.',
    caughtBy: ['script'],
    script: 'a restore that was frozen before it began does not run after another',
    edits: [
      {
        file: 'backup/read/restore-lease.ts',
        find: 'this.#checkNoOtherHasRun(records)',
        replace: ''
      }
    ]
  },
  {
    name: 'failed-slice-moves-at-once',
    rule: 'The range of a member that has failed waits for the deadline of its slice.',
    caughtBy: ['script'],
    script: 'a member that was frozen writes nothing after the restore is done',
    edits: [
      {
        file: 'backup/read/shared-passes.ts',
        find: 'if (isWriting) await job.outlast(untilMs)',
        replace: ''
      }
    ]
  },
  {
    name: 'slice-has-no-deadline',
    rule: 'A member starts no write after the deadline of its slice.',
    caughtBy: ['script'],
    script: 'a member that was frozen writes nothing after the restore is done',
    edits: [
      {
        file: 'server/node/open-backup.ts',
        find: 'untilMs: peerMs + leftMs',
        replace: 'untilMs: peerMs + 1e6'
      }
    ]
  },
  {
    name: 'stopping-node-releases-the-lease',
    rule: 'A node that stops leaves its lease to expire.',
    caughtBy: ['script'],
    script: 'the members of a restore whose node has stopped end before the next one begins',
    edits: [{ file: 'backup/read/restore-lease.ts', find: ' && !job.isInterrupted', replace: '' }]
  },
  {
    name: 'restore-writes-to-fallbacks',
    rule: 'A restore uses strict quorums.',
    caughtBy: ['script'],
    script: 'a restore needs a majority of the replicas of each key',
    edits: [
      { file: 'server/node/open-backup.ts', find: 'sloppy: false, deadline:', replace: 'deadline:' }
    ]
  },
  {
    name: 'restore-takes-the-quorums-of-the-bucket',
    rule: 'A restore reads from and writes to a majority.',
    caughtBy: ['script'],
    script: 'a restore needs a majority of the replicas of each key',
    edits: [
      {
        file: 'server/node/open-backup.ts',
        find: "r: read === 'all' ? read : 'quorum', w: writeQuorum(cluster.propertiesOf(bucket).w),",
        replace: ''
      }
    ]
  },
  {
    name: 'import-writer-follows-the-patches',
    rule: 'The writer of an import does not depend on the patches of clients.',
    caughtBy: ['script'],
    script: 'a counter that a cut-off member has restored counts once',
    edits: [
      {
        file: 'storage/documents/document-versions.ts',
        find: '.filter((writer) => epochOf(writer) === 0)',
        replace: ''
      }
    ]
  },
  {
    name: 'import-writer-ignores-earlier-imports',
    rule: 'An import that has seen an earlier one has another writer.',
    caughtBy: ['script'],
    script: 'a counter that two restores have written counts once, and a third replaces it',
    edits: [
      {
        file: 'storage/documents/document-versions.ts',
        find: 'epochOf(writer) === 0',
        replace: 'false'
      }
    ]
  },
  {
    name: 'cancel-keeps-the-progress',
    rule: 'A cancel forgets the progress.',
    caughtBy: ['script'],
    script: 'a cancel forgets the progress and the pin',
    edits: [
      {
        file: 'backup/read/restore.ts',
        find: 'await this.#saveProgress([], 0)',
        replace: ''
      }
    ]
  },
  {
    name: 'cancel-keeps-the-pin',
    rule: 'A cancel removes the pin.',
    caughtBy: ['script'],
    script: 'a cancel forgets the progress and the pin',
    edits: [{ file: 'backup/read/restore.ts', find: 'this.#pins.splice(0)', replace: '[]' }]
  },
  {
    name: 'resumed-restore-counts-nothing',
    rule: 'A restore that resumes counts the keys that it skips.',
    caughtBy: ['script'],
    script: 'a restore that continues another says so, and counts the keys that it skips',
    edits: [
      { file: 'backup/read/restore.ts', find: 'job.counts.skipped += progress.keys', replace: '' }
    ]
  },
  {
    name: 'if-absent-resumes',
    rule: 'A restore with ifAbsent keeps no progress.',
    caughtBy: ['script'],
    script: 'a restore with ifAbsent never resumes',
    edits: [{ file: 'backup/read/restore.ts', find: ' && !this.#request.ifAbsent', replace: '' }]
  },
  {
    name: 'another-backup-follows-an-interrupted-one',
    rule: 'After an interrupted restore of documents, another backup needs all replicas.',
    caughtBy: ['script'],
    script: 'the counters of an interrupted restore are not added to those of another backup',
    edits: [
      {
        file: 'backup/read/restore.ts',
        find: 'if (other === undefined) continue',
        replace: 'if (other !== null) continue'
      }
    ]
  },
  {
    name: 'restore-of-one-key-finishes-another',
    rule: 'Only a restore that writes all of its keys finishes an interrupted one.',
    caughtBy: ['script'],
    script: 'the counters of an interrupted restore are not added to those of another backup',
    edits: [{ file: 'backup/read/unfinished-restores.ts', find: " && covers('part')", replace: '' }]
  },
  {
    name: 'unfinished-restore-outlives-a-drop',
    rule: 'An interrupted restore concerns only the generations that it may have written.',
    caughtBy: ['script'],
    script: 'a drop lets another backup follow an interrupted restore of counters',
    edits: [
      {
        file: 'backup/read/unfinished-restores.ts',
        find: 'generationMs <= other.sinceMs',
        replace: 'true'
      }
    ]
  },
  {
    name: 'if-absent-leaves-the-progress',
    rule: 'Every restore replaces the progress of the one before it.',
    caughtBy: ['script'],
    script: 'a restore does not resume one that ifAbsent has finished',
    edits: [
      {
        file: 'backup/read/restore.ts',
        find: 'const latestMs = this.#members.progress()',
        replace: 'if (this.#request.ifAbsent) return\nconst latestMs = this.#members.progress()'
      }
    ]
  },
  {
    name: 'progress-outlives-a-drop',
    rule: 'The progress counts only for the same generations of the buckets.',
    caughtBy: ['script'],
    script: 'a restore does not resume after a drop',
    edits: [
      {
        file: 'backup/read/restore.ts',
        find: 'reviveSeconds, generations]',
        replace: 'reviveSeconds]'
      }
    ]
  },
  {
    name: 'progress-passes-a-refused-key',
    rule: 'The saved cursor of a range stops at the first refused key.',
    caughtBy: ['script'],
    script: 'a restore that resumes meets the refused keys again',
    edits: [
      { file: 'backup/read/shared-passes.ts', find: 'range.hasProblem ||= hasProblem', replace: '' }
    ]
  },
  {
    name: 'member-ignores-damage',
    rule: 'A member that finds damage gives its slice back.',
    caughtBy: ['script'],
    script: 'a member whose copy of the target lacks a pack gives its slice back',
    edits: [
      {
        file: 'backup/read/slice-worker.ts',
        find: 'if (problem !== undefined) throw backupFailed(problem)',
        replace: ''
      }
    ]
  }
]
