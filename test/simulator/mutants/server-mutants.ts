import {
  abandonedWrites,
  absentWatchers,
  bucketsThatChange,
  deletedKeys,
  everyRequest,
  exactClocks,
  forwardedWrites,
  laggingReplicas,
  manyHints,
  manySplits,
  patchedDocuments,
  returningReplicas,
  returningWatchers,
  scatteredKeys,
  shortOutages,
  skewedClocks
} from '../situations.ts'
import type { Mutant } from './mutant.ts'

const quorumRead = 'server/quorum/read/quorum-read.ts'

/** Mutants of coordinators, causal contexts and peer links. */
export const serverMutants: readonly Mutant[] = [
  {
    name: 'minority-read-has-no-mark',
    rule: 'A read that has settled for less than a majority says so.',
    caughtBy: ['quorum', 'read'],
    situation: manySplits,
    edits: [
      {
        file: quorumRead,
        find: 'const isMinority = quorum !== this.#setup.quorum',
        replace: 'const isMinority = false'
      }
    ]
  },
  {
    name: 'minority-write-has-no-mark',
    rule: 'A write that has settled for less than a majority says so.',
    caughtBy: ['quorum'],
    situation: manySplits,
    edits: [
      {
        file: 'server/quorum/write/write-replication.ts',
        find: 'isMinority: machine.isMinority',
        replace: 'isMinority: false'
      }
    ]
  },
  {
    name: 'minority-listing-has-no-mark',
    rule: 'A listing that has settled for less than a majority says so.',
    caughtBy: ['listing'],
    situation: manySplits,
    edits: [{ file: 'server/quorum/list/listings.ts', find: 'request.onMinority?.()', replace: '' }]
  },
  {
    name: 'patch-is-repeated',
    rule: 'A forwarded patch goes to a second coordinator only after a refusal.',
    caughtBy: ['documents'],
    situation: patchedDocuments,
    edits: [
      {
        file: 'server/quorum/write/forwarding.ts',
        find: 'this.#isRepeatable = ',
        replace: "this.#isRepeatable = step.write.change.kind === 'patch' || "
      }
    ]
  },
  {
    name: 'only-the-new-version',
    rule: 'The other replicas are sent the merged object, not the new version alone.',
    caughtBy: ['copies'],
    situation: laggingReplicas,
    edits: [
      {
        file: 'server/replica/local-replica.ts',
        find: 'object: store.wholeObject(key, row)',
        replace: "object: encodeObject([result.version], 'whole')"
      },
      {
        file: 'server/replica/local-replica.ts',
        find: 'import { decodeForeignObject,',
        replace: 'import { decodeForeignObject, encodeObject,'
      }
    ]
  },
  {
    name: 'buckets-not-compared',
    rule: 'A node detects a missed bucket change with the next heartbeat.',
    caughtBy: ['buckets'],
    situation: bucketsThatChange,
    edits: [
      {
        file: 'server/peers/metadata-gossip.ts',
        find: '!equalBytes(digest, cluster.heartbeatDigest)',
        replace: 'digest.length === 0'
      }
    ]
  },
  {
    name: 'context-of-any-key',
    rule: 'A context is bound to its bucket and key.',
    caughtBy: ['context'],
    situation: everyRequest,
    edits: [
      {
        file: 'server/quorum/signed-context.ts',
        find: 'return hasher(head, bucket, key.key, content)',
        replace: 'return hasher(content)'
      }
    ]
  },
  {
    name: 'old-epoch-accepted',
    rule: 'A request with a mismatched ring epoch is refused.',
    caughtBy: ['epoch'],
    situation: everyRequest,
    edits: [
      {
        file: 'server/node/peer-service.ts',
        find: 'if (origin.epoch !== cluster.ring.epoch) return this.#epochMismatch(',
        replace: "if (origin.epoch === '') return this.#epochMismatch("
      },
      {
        file: 'server/node/peer-service.ts',
        find: 'mustKeepEpoch && origin.epoch',
        replace: 'false && origin.epoch'
      }
    ]
  },
  {
    name: 'forwarded-twice',
    rule: 'All attempts of a forwarded write store the same version.',
    caughtBy: ['script'],
    script: 'an lww value is replaced between two attempts',
    edits: [
      {
        file: 'server/quorum/write/start-put.ts',
        find: "if (change.kind === 'stamped') {",
        replace:
          "if (change.kind === 'stamped') return (held) => applyWrite(key, held, change.write, store.dotGenerator, rules)\n  if (false) {"
      }
    ]
  },
  {
    name: 'dot-covers-open-stamp',
    rule: 'A dot covers no stamp that the row may lack.',
    caughtBy: ['script'],
    script: 'a stamp is stored only by other replicas',
    edits: [
      {
        file: 'storage/versions/dot-generator.ts',
        find: '[...unseen, ...stamps]',
        replace: 'unseen'
      }
    ]
  },
  {
    name: 'stamp-without-siblings',
    rule: 'Only a row that knows the siblings of a stamp stores it.',
    caughtBy: ['script'],
    script: 'a stamp relies on a sibling that only its stamper has',
    edits: [
      {
        file: 'server/quorum/write/start-put.ts',
        find: 'stamp.unseen.every((dot) => covers(known, dot))',
        replace: 'true'
      }
    ]
  },
  {
    name: 'reported-stamp-is-stored',
    rule: 'A replica refuses an unknown stamp that a report covers.',
    caughtBy: ['script'],
    script: 'an attempt arrives after its delete was collected',
    edits: [
      {
        file: 'server/quorum/write/start-put.ts',
        find: '!isAtOrBelow(reported, one.dot)',
        replace: 'true'
      }
    ]
  },
  {
    name: 'lost-heads-count-as-collected',
    rule: 'A shortened context whose heads are gone is refused while an older value exists.',
    caughtBy: ['script'],
    script: 'the head of a shortened context is lost with its disk',
    edits: [
      {
        file: 'server/quorum/write/fetch-heads.ts',
        find: 'return hasOlderValue ||',
        replace: 'return'
      }
    ]
  },
  {
    name: 'lww-tombstone-ignores-hints',
    rule: 'An lww tombstone waits while a fallback may hold a hint.',
    caughtBy: ['script'],
    script: 'a hint arrives long after an lww delete',
    edits: [
      {
        file: 'repair/tombstones/collection-rule.ts',
        find: "typeOf(key) === 'lww' && mayHaveHints(partition)",
        replace: 'false'
      }
    ]
  },
  {
    name: 'wiped-replica-makes-a-quorum',
    rule: 'A read asks another replica beside one that has lost data.',
    caughtBy: ['script'],
    script: 'a wiped replica and a stale one make a quorum',
    edits: [
      {
        file: quorumRead,
        find: '&& !this.#slotOf(id).mayLackWrites',
        replace: ''
      }
    ]
  },
  {
    name: 'wiped-replica-makes-a-listing',
    rule: 'A listing waits for another replica beside one that has lost data.',
    caughtBy: ['script'],
    script: 'a wiped replica and a stale one make a quorum',
    edits: [
      {
        file: 'server/quorum/list/listing-poll.ts',
        find: '&& !mayLackWrites(poll, id, part)',
        replace: ''
      }
    ]
  },
  {
    name: 'restart-forgets-a-loss',
    rule: 'A node remembers a loss until its rows are repaired.',
    caughtBy: ['script'],
    script: 'a wiped replica and a stale one make a quorum',
    edits: [
      {
        file: 'server/cluster/table/table-standing.ts',
        find: "rows === 'lacking'",
        replace: 'false'
      }
    ]
  },
  {
    name: 'waits-for-silent-coordinator',
    rule: 'A forwarded write goes on with another replica if the first is silent.',
    caughtBy: ['silent node'],
    situation: exactClocks,
    edits: [
      {
        file: 'server/quorum/write/forwarding.ts',
        find: 'this.#isRepeatable && node !== selfId',
        replace: 'false'
      }
    ]
  },
  {
    name: 'first-step-stores',
    rule: 'The request for a stamp stores nothing, because it goes to the next replica if one is silent.',
    caughtBy: ['script'],
    script: 'a request for a stamp arrives after the write was replaced',
    edits: [
      {
        file: 'server/quorum/write/write-coordinator.ts',
        find: 'return encodeStamped(',
        replace:
          'void this.#coordinate(acceptForwarded(this.#context, request, origin))\nreturn encodeStamped('
      }
    ]
  },
  {
    name: 'unstamped-write-is-repeated',
    rule: 'A forwarded put gets a stamp before any coordinator stores it.',
    caughtBy: ['script'],
    script: 'a sibling is replaced between two attempts',
    edits: [
      {
        file: 'server/quorum/write/forwarding.ts',
        find: 'write: stored,',
        replace: 'write,'
      },
      {
        file: 'server/quorum/write/forwarding.ts',
        find: "step.kind === 'stamp' || step.write.change.kind === 'stamped'",
        replace: 'true'
      }
    ]
  },
  {
    name: 'delete-without-its-read',
    rule: 'A delete without a context fails if its read does.',
    caughtBy: ['delete'],
    situation: exactClocks,
    edits: [
      {
        file: 'server/data/plain-keys.ts',
        find: 'await this.#readForDelete(bucket, key, request)',
        replace:
          "await this.#readForDelete(bucket, key, { ...request, deadline: new request.deadline.constructor(this.context.clock, this.context.clock.monotonic(), 250, 'chosen') }).catch(() => [])"
      }
    ]
  },
  {
    name: 'hot-key-runs-ahead',
    rule: 'Writes within one millisecond advance only the logical part of the timestamp.',
    caughtBy: ['last write'],
    situation: exactClocks,
    edits: [
      {
        file: 'storage/versions/timestamp.ts',
        find: 'latestMs < logicalUntilMs ? 1 / stepsPerMs : 1',
        replace: '1'
      }
    ]
  },
  {
    name: 'read-before-quorum',
    rule: 'A read is answered once R replicas have answered.',
    caughtBy: ['quorum'],
    situation: everyRequest,
    edits: [
      {
        file: quorumRead,
        find: 'isMetBy(quorum, this.#counts) && this.answered >= this.#answersMin',
        replace: 'this.answered >= Math.max(1, this.#answersMin)'
      },
      // The wait for intact replicas would otherwise complete the quorum.
      {
        file: quorumRead,
        find: 'awaitsBetterAnswer(quorum, this.#isIntact, isOutstanding)',
        replace: 'false'
      }
    ]
  },
  {
    name: 'hints-not-read',
    rule: 'A replica that missed writes counts for a read only together with its hints.',
    caughtBy: ['read'],
    situation: returningReplicas,
    edits: [
      {
        file: 'server/quorum/read/read-attempt.ts',
        find: 'hintHoldersOf(context, partition)',
        replace: 'new Map()'
      }
    ]
  },
  {
    name: 'failure-counts-as-not-found',
    rule: 'A failed replica read does not count as not found.',
    caughtBy: ['read'],
    situation: forwardedWrites,
    edits: [
      {
        file: quorumRead,
        find: 'slot.state = answer.kind',
        replace: `    const nothing = { kind: 'versions', versions: [], objectHash: hashObject([]) } as const
    if (!['versions', 'damaged'].includes(answer.kind)) answer = nothing
    slot.state = answer.kind`
      }
    ]
  },
  {
    name: 'failure-counts-as-acknowledged',
    rule: 'A replica that did not answer a write has not acknowledged it.',
    caughtBy: ['quorum', 'copies'],
    situation: shortOutages,
    edits: [
      {
        file: 'server/quorum/write/quorum-write.ts',
        find: "reason === 'timeout' ? 'timeout' : 'failed'",
        replace: "reason === 'timeout' ? 'acknowledged' : 'failed'"
      },
      {
        file: 'server/quorum/write/quorum-write.ts',
        find: "=== 'wait') this.decision = 'timeout'",
        replace: "=== 'wait') this.decision = 'acknowledged'"
      }
    ]
  },
  {
    name: 'replicas-that-are-up',
    rule: "The ring determines a key's replicas, whether they are up or down.",
    caughtBy: ['copies'],
    situation: manyHints,
    edits: [
      {
        file: 'server/node/create-node.ts',
        find: 'regionOf: cluster.regionOf,',
        replace: `regionOf: cluster.regionOf,
    replicasOf: (key) =>
      cluster.ring.preferenceList(placement.partitionOf(key)).filter(peers.isRunning).slice(0, 3),`
      },
      {
        file: 'server/quorum/write/write-batches.ts',
        find: 'ring.replicas(partition)',
        replace: 'context.replicasOf(key)'
      },
      {
        file: 'server/quorum/quorum.ts',
        find: 'ring.replicas(partition)',
        replace: 'ring.preferenceList(partition).filter(context.isRunning).slice(0, 3)'
      },
      {
        file: 'server/quorum/read/read-attempt.ts',
        find: 'context.cluster.ring.replicas(partition)',
        replace: 'context.replicasOf(key)'
      }
    ]
  },
  {
    name: 'no-widening',
    rule: 'A read with a causal context returns a result that covers it.',
    caughtBy: ['read'],
    situation: shortOutages,
    edits: [
      {
        file: 'server/quorum/read/reconciliation.ts',
        find: 'if (descends(contextOf(versions), context)) return true\n',
        replace: 'if (descends(contextOf(versions), context) || context.size > 0) return true\n'
      }
    ]
  },
  {
    name: 'lost-request-forgotten',
    rule: 'Every request to a peer ends, even if its link is lost.',
    caughtBy: ['script'],
    script: 'the requests of a batch end when their link is lost',
    edits: [
      {
        file: 'server/peers/peer-client.ts',
        find: 'if (pending.stream === stream) this.#complete(id, lost)',
        replace: 'if (pending.stream === stream) this.#pending.delete(id)'
      }
    ]
  },
  {
    name: 'no-deadline',
    rule: 'A request to a peer ends by its deadline.',
    caughtBy: ['script'],
    script: 'the requests of a batch end by their deadline',
    edits: [
      {
        file: 'server/peers/peer-client.ts',
        find: 'if (deadlineMs <= nowMs)',
        replace: 'if (deadlineMs <= nowMs / 1e9)'
      }
    ]
  },
  {
    name: 'context-without-time',
    rule: 'A context carries a timestamp, so that the next write gets a later one.',
    caughtBy: ['read'],
    situation: skewedClocks,
    edits: [
      {
        file: 'server/quorum/signed-context.ts',
        find: 'encodeTimestamp(writer, timeMs)',
        replace: 'encodeTimestamp(writer, 0 * timeMs)'
      }
    ]
  },
  {
    name: 'page-skips-a-key',
    rule: 'A page that has no room for a key ends before it.',
    caughtBy: ['listing'],
    situation: scatteredKeys,
    edits: [
      {
        file: 'server/quorum/list/listings.ts',
        find: 'last = some.at(-1)?.key ?? last',
        replace: 'last = candidates[next]?.key ?? last'
      }
    ]
  },
  {
    name: 'deleted-keys-listed',
    rule: 'A listing omits deleted keys.',
    caughtBy: ['listing'],
    situation: deletedKeys,
    edits: [
      {
        file: 'server/quorum/list/listings.ts',
        find: '(first.live || withDead)',
        replace: 'true'
      }
    ]
  },
  {
    name: 'listed-value-not-compared',
    rule: 'A page shows a row only if the replicas of its quorum have the same one.',
    caughtBy: ['listing'],
    situation: laggingReplicas,
    edits: [
      {
        file: 'server/quorum/list/listed-row.ts',
        find: 'a.live === b.live && equalBytes(a.objectHash, b.objectHash)',
        replace: 'a.live === b.live'
      }
    ]
  },
  {
    name: 'page-digest-omits-the-rows',
    rule: 'The digest of a page covers the hash of each row.',
    caughtBy: ['listing'],
    situation: laggingReplicas,
    edits: [
      {
        file: 'server/quorum/list/listed-row.ts',
        find: '.lengthPrefixed(objectHash)',
        replace: '.lengthPrefixed(objectHash.subarray(0, 0))'
      }
    ]
  },
  {
    name: 'matched-version-kept',
    rule: 'A conditional write supersedes the version that it matched.',
    caughtBy: ['read'],
    situation: everyRequest,
    edits: [
      {
        file: 'storage/versions/write.ts',
        find: 'context: contextOf(versions), contextTimeMs:',
        replace:
          "context: write.kind === 'delete' ? contextOf(versions) : write.context, contextTimeMs:"
      }
    ]
  },
  {
    name: 'condition-of-one-replica',
    rule: 'A precondition is checked against a read quorum.',
    caughtBy: ['quorum'],
    situation: shortOutages,
    edits: [
      {
        file: 'server/data/plain-keys.ts',
        find: 'const found = await this.readBeforeWrite(bucket, key, request)',
        replace: 'const found = await this.readBeforeWrite(bucket, key, { ...request, r: 1 })'
      }
    ]
  },
  {
    name: 'watch-past-collection',
    rule: 'A watch refuses a cursor from before a collected delete.',
    caughtBy: ['watch'],
    situation: absentWatchers,
    edits: [
      {
        file: 'server/watch/prefix-stream.ts',
        find: 'if (!cluster.hasCollectedAfter(this.#bucket, watermark, timeMs)) return',
        replace: 'if (cluster || watermark || timeMs) return'
      }
    ]
  },
  {
    name: 'resume-without-deletes',
    rule: 'A resumed watch sends the deletes above its cursor.',
    caughtBy: ['watch'],
    situation: returningWatchers,
    edits: [
      {
        file: 'server/watch/cursor-progress.ts',
        find: '!isAtOrBelow(watermark, version.dot) ||',
        replace: '(!version.tombstone && !isAtOrBelow(watermark, version.dot)) ||'
      }
    ]
  },
  {
    name: 'abandoned-write-gets-version',
    rule: 'A coordinator checks the client when the write gets its version.',
    caughtBy: ['abandoned'],
    situation: abandonedWrites,
    edits: [
      {
        file: 'server/quorum/write/write-batches.ts',
        find: 'request.hasLeft?.()',
        replace: 'false'
      }
    ]
  },
  {
    name: 'abandoned-write-is-forwarded',
    rule: 'A node checks the client again when it has the stamp.',
    caughtBy: ['abandoned'],
    situation: abandonedWrites,
    edits: [
      { file: 'server/quorum/write/forwarding.ts', find: 'request.hasLeft?.()', replace: 'false' }
    ]
  },
  {
    name: 'abandoned-patch-stays-in-group',
    rule: 'A group of patches checks the client of each member.',
    caughtBy: ['abandoned'],
    situation: abandonedWrites,
    edits: [
      {
        file: 'server/quorum/write/patch-groups.ts',
        find: '{ ...earliest, hasLeft }',
        replace: 'earliest'
      }
    ]
  },
  {
    name: 'abandoned-command-gets-ballot',
    rule: 'A proposer checks the client when the command gets its ballot.',
    caughtBy: ['abandoned'],
    situation: abandonedWrites,
    edits: [{ file: 'server/paxos/round.ts', find: ' && !hasLeft?.()', replace: '' }]
  }
]
