import {
  forgottenProofs,
  hintsThatChange,
  hintsThatExpire,
  missedDeletes,
  oldDisks,
  powerCuts,
  rottingRows,
  slowHintsAndLostDisks
} from '../situations.ts'
import type { Mutant } from './mutant.ts'

const ingestRule = 'repair/ingest/ingest-rule.ts'
const collection = 'repair/tombstones/collection.ts'
const ingest = 'repair/ingest/ingest.ts'
const hashTrees = 'storage/trees/hash-trees.ts'
const responder = 'repair/anti-entropy/responder/responder-session.ts'

/** Mutants of hints, Merkle trees, anti-entropy and watermarks. */
export const repairMutants: readonly Mutant[] = [
  {
    name: 'hint-deleted-though-changed',
    rule: 'A hint is deleted only if its exact object was acknowledged.',
    situation: hintsThatChange,
    edits: [
      {
        file: 'storage/hints/hint-store.ts',
        find: "    if (!equalBytes(held.objectHash, objectHash)) return 'changed'\n",
        replace: ''
      }
    ]
  },
  {
    name: 'hint-deleted-before-synced',
    rule: 'A hint is deleted only after its target has synced it.',
    situation: powerCuts,
    edits: [
      {
        file: 'server/replica/replica-service.ts',
        find: 'const reply = local.receive(',
        replace:
          'if (synced) return Promise.resolve(local.takeBytes(key, object, sender, () => true)).then(acknowledge)\nconst reply = local.receive('
      }
    ]
  },
  {
    name: 'ended-before-hints-are-asked-for',
    rule: 'An incarnation is reported as ended only after all members have reported its hinted dots.',
    situation: slowHintsAndLostDisks,
    edits: [
      {
        file: 'repair/tombstones/reporter.ts',
        find: 'isRunning || remoteHints.isKnownOf(id, others)',
        replace: '!this.#reports.orphans.has(id) || remoteHints.isKnownOf(id, others)'
      }
    ]
  },
  {
    name: 'report-ignores-remote-hints',
    rule: "A report stays below the dots in other members' hints.",
    test: 'test/repair/hints/hinted-handoff.slow.test.ts',
    edits: [
      {
        file: 'repair/tombstones/reporter.ts',
        find: 'meetHintedDots(local, remoteHints.least(others))',
        replace: 'local'
      }
    ]
  },
  {
    name: 'hints-dropped-when-expired',
    rule: 'An expired hint is deleted only if other nodes hold its versions.',
    situation: hintsThatExpire,
    edits: [
      {
        file: 'repair/hints/hint-delivery.ts',
        find: "if (route.kind === 'wait') {",
        replace:
          "if (isExpired) return this.#delete(hint, 'handOver', true)\nif (route.kind === 'wait') {"
      }
    ]
  },
  {
    name: 'hints-without-bound',
    rule: 'The hints for one target are bounded.',
    edits: [
      {
        file: 'storage/hints/hint-store.ts',
        find: '+ bytes > bytesPerTargetMax) {',
        replace: '+ bytes > bytesPerTargetMax * 1000) {'
      }
    ]
  },
  {
    name: 'tombstone-outside-the-tree',
    rule: 'A tombstone is in the hash tree like any other version.',
    edits: [
      {
        file: 'storage/rows/store.ts',
        find: 'trees.change(key, before?.objectHash ?? null, row?.objectHash ?? null)',
        replace: `trees.change(
          key,
          before?.versions.every(({ tombstone }) => tombstone) ? null : (before?.objectHash ?? null),
          row?.versions.every(({ tombstone }) => tombstone) ? null : (row?.objectHash ?? null)
        )`
      }
    ]
  },
  {
    name: 'leaf-not-updated-on-repair',
    rule: 'Every change to a row updates its leaf.',
    edits: [
      {
        file: 'storage/rows/store.ts',
        find: '    if (trees !== undefined) {\n      changes',
        replace:
          '    if (trees !== undefined && (row === null || row.localActor !== null)) {\n      changes'
      }
    ]
  },
  {
    name: 'leaf-updated-twice',
    rule: 'A row is counted once.',
    edits: [
      {
        file: hashTrees,
        find: 'this.of(partition).change(leaf, removed, added)',
        replace: `this.of(partition).change(leaf, removed, added)
    if (removed === null) this.of(partition).leaves.change(leaf, null, added)`
      }
    ]
  },
  {
    name: 'dirty-mark-not-written',
    rule: 'The first change near a leaf after a checkpoint writes a dirty mark in the same batch.',
    edits: [
      {
        file: hashTrees,
        find: "    return [{ type: 'put', key: dirtyRowKey(partition, leaf), content: noBytes }]",
        replace: '    return noChanges'
      }
    ]
  },
  {
    name: 'collected-by-age',
    rule: 'A tombstone is collected when it is proven to be everywhere, not because it is old.',
    situation: missedDeletes,
    edits: [
      {
        file: collection,
        find: 'watermarks.collectable(this.#partition, version, nowMs)',
        replace: 'true'
      }
    ]
  },
  {
    name: 'context-not-proven',
    rule: 'A tombstone is collected only after its causal context is proven too.',
    test: 'test/repair/tombstones/watermarks.test.ts',
    edits: [
      {
        file: 'repair/tombstones/watermarks.ts',
        find: 'return !isLive(version, nowMs) && coversVersion(this.vector(partition), version)',
        replace: 'return !isLive(version, nowMs) && this.atOrBelow(partition, version.dot)'
      }
    ]
  },
  {
    name: 'proven-though-unequal',
    rule: 'A proof requires two equal replicas.',
    test: 'test/repair/anti-entropy/young-difference.test.ts',
    edits: [
      {
        file: 'repair/anti-entropy/initiator/partition-progress.ts',
        find: "this.needsRecheck ? 'again' : 'equal'",
        replace: "this.passes < 0 ? 'again' : 'equal'"
      },
      {
        file: 'repair/anti-entropy/initiator/leaf-repair.ts',
        find: "    progress.obstacle = 'rows that differ are still being written'\n",
        replace: ''
      }
    ]
  },
  {
    name: 'proven-though-not-synced',
    rule: 'A proof covers only rows that both sides have synced.',
    // Preparing a proof is a write barrier too, which hides the missing sync from lives.
    test: 'test/repair/anti-entropy/session.test.ts',
    edits: [
      {
        file: 'repair/anti-entropy/initiator/close-partitions.ts',
        find: '  await worker.run(() => replica.sync())\n',
        replace: ''
      },
      {
        file: responder,
        find: '    await worker.run(() => replica.sync())\n    const note',
        replace: '    const note'
      }
    ]
  },
  {
    name: 'hot-leaf-counts-as-equal',
    rule: 'A difference too recent to repair prevents the proof of its partition.',
    test: 'test/repair/anti-entropy/young-difference.test.ts',
    edits: [
      {
        file: 'repair/anti-entropy/initiator/leaf-repair.ts',
        find: "    progress.obstacle = 'rows that differ are still being written'\n",
        replace: ''
      }
    ]
  },
  {
    name: 'watermark-ignored-on-ingest',
    rule: 'A missing version below the watermark is ingested only after a peer check.',
    situation: oldDisks,
    edits: [
      {
        file: ingestRule,
        find: 'if (watermark.size === 0 || !arriving.some',
        replace: 'if (watermark.size >= 0 || !arriving.some'
      }
    ]
  },
  {
    name: 'peer-check-skipped',
    rule: "A version's absence on one replica does not replace the peer check.",
    situation: forgottenProofs,
    edits: [
      {
        file: ingestRule,
        find: "? 'take' : conclusions.get(formatDot(dot))",
        replace: "? 'take' : (conclusions.get(formatDot(dot)) ?? 'quarantine')"
      }
    ]
  },
  {
    name: 'partial-ingest',
    rule: 'An object is ingested whole or not at all.',
    situation: forgottenProofs,
    edits: [
      {
        file: ingestRule,
        find: "  if (refused) return { kind: 'refuse', suspects }\n",
        replace: "  if (refused && versions.length === 0) return { kind: 'refuse', suspects }\n"
      },
      {
        file: ingestRule,
        find: "  if (suspects.length > 0) return { kind: 'askPeers', suspects }\n",
        replace:
          "  if (suspects.length > 0 && versions.length === 0) return { kind: 'askPeers', suspects }\n"
      }
    ]
  },
  {
    name: 'report-ignores-hints',
    rule: 'A report excludes dots that are still in hints.',
    test: 'test/repair/tombstones/reporter.test.ts',
    edits: [
      {
        file: 'repair/tombstones/reporter.ts',
        find: 'meetHintedDots(local, remoteHints.least(others))',
        replace: 'remoteHints.least(others)'
      }
    ]
  },
  {
    name: 'old-disk-serves-reads',
    rule: "A node whose disk is behind its peers' proofs serves no reads.",
    situation: oldDisks,
    edits: [
      {
        file: 'repair/tombstones/watermarks.ts',
        find: 'return ahead !== undefined &&',
        replace: 'return false &&'
      }
    ]
  },
  {
    name: 'proofs-not-prepared',
    rule: 'A node prepares a proof before its peer can record it.',
    test: 'test/repair/tombstones/watermarks.test.ts',
    edits: [
      {
        file: 'repair/tombstones/watermarks.ts',
        find: 'const changed = this.#proofs.prepared.note({ pair, table, partitions })',
        replace: 'const changed = this.#proofs.prepared.note({ pair, table, partitions: [] })'
      }
    ]
  },
  {
    name: 'startup-read-gate-open',
    rule: 'A restarted node serves no reads until it has the watermarks of its reachable peers.',
    test: 'test/repair/tombstones/startup-read-gate.test.ts',
    edits: [
      {
        file: 'repair/tombstones/startup-read-gate.ts',
        find: 'if (id === selfId || this.#heard.has(id)) continue',
        replace: 'if (id === selfId || id !== asking) continue'
      },
      {
        file: 'repair/tombstones/startup-read-gate.ts',
        find: 'if (id === asking || isReachable(id)) return true',
        replace: 'if (id === asking && isReachable(id)) return false'
      }
    ]
  },
  {
    name: 'repair-overwrites',
    rule: 'Anti-entropy merges incoming rows and never overwrites local ones.',
    edits: [
      {
        file: ingest,
        find: 'const { result } = this.#merge(key, incoming, watermark)',
        replace: "const { result } = this.#merge(key, incoming, watermark, noConclusions, 'repair')"
      },
      {
        file: ingest,
        find: 'const versions = merge(held, judged.versions, mode)',
        replace: "const versions = merge(sender === 'repair' ? [] : held, judged.versions, mode)"
      }
    ]
  },
  {
    name: 'snapshot-not-compared',
    rule: 'Both sides of a session use the same two snapshots.',
    edits: [
      {
        file: responder,
        find: 'open.snapshot !== snapshots[i]',
        replace: 'snapshots[i] === undefined'
      }
    ]
  },
  {
    name: 'crashed-node-votes',
    rule: 'A node that may have lost its copy in a crash does not vote against its peers.',
    test: 'test/repair/ingest/ingest.test.ts',
    edits: [
      {
        file: ingest,
        find: '    if (isSure) return checked\n',
        replace: '    if (isSure || checked.votes.length > 0) return checked\n'
      }
    ]
  },
  {
    name: 'cancelled-session-continues',
    rule: 'A cancelled session ends and writes no more rows.',
    test: 'test/repair/anti-entropy/faults.test.ts',
    edits: [
      {
        file: 'repair/anti-entropy/session-worker.ts',
        find: 'if (this.#stopped) throw',
        replace: 'if (this.#timers.size < 0) throw'
      }
    ]
  },
  {
    name: 'scrub-finds-nothing',
    rule: 'The scrub finds corrupt rows, and repair restores them.',
    situation: rottingRows,
    edits: [
      {
        file: 'repair/schedule/maintenance-tasks.ts',
        find: '    if (rowsMax === 0) return pollMs\n',
        replace: '    if (rowsMax >= 0) return pollMs\n'
      }
    ]
  }
]
