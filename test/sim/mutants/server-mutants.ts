import {
  bucketsThatChange,
  forwardedWrites,
  laggingReplicas,
  manyHints,
  mixedReleases,
  returningReplicas,
  skewedClocks
} from '../situations.ts'
import type { Mutant } from './mutant.ts'

const writeOperation = 'server/requests/write/write-operation.ts'
const readOperation = 'server/requests/read/read-operation.ts'
const returnedReplicasTest = 'test/server/requests/read/returned-replicas.slow.test.ts'
const writeTally = 'server/requests/write/write-tally.ts'
const readTally = 'server/requests/read/read-tally.ts'

/** Mutants of coordinators, causal contexts and peer links. */
export const serverMutants: readonly Mutant[] = [
  {
    name: 'only-the-new-version',
    rule: 'The other replicas are sent the merged object, not the new version alone.',
    situation: laggingReplicas,
    edits: [
      {
        file: 'server/replica/local-replica.ts',
        find: 'object: store.wholeObject(key, row)',
        replace: "object: encodeObject([result.version], 'whole')"
      },
      {
        file: 'server/replica/local-replica.ts',
        find: 'import { decodeForeignObject }',
        replace: 'import { decodeForeignObject, encodeObject }'
      }
    ]
  },
  {
    name: 'region-of-the-coordinator',
    rule: 'A local quorum uses the region of the node that received the request.',
    test: 'test/server/requests/regions.slow.test.ts',
    edits: [
      {
        file: 'server/requests/write/forwarding.ts',
        find: 'request.localRegion || undefined',
        replace: 'undefined'
      }
    ]
  },
  {
    name: 'handshake-signs-new-fields',
    rule: 'A handshake with the previous release authenticates only the fields that release knows.',
    situation: mixedReleases,
    edits: [
      {
        file: 'server/peers/handshake.ts',
        find: '(side) => side.latestProtocolVersion === 0)',
        replace: '() => false)'
      }
    ]
  },
  {
    name: 'buckets-not-compared',
    rule: 'A node detects a missed bucket change with the next heartbeat.',
    situation: bucketsThatChange,
    edits: [
      {
        file: 'server/peers/metadata-gossip.ts',
        find: 'remote, pong.bucketsDigest, finish',
        replace: 'remote, ours.bucketsDigest, finish'
      }
    ]
  },
  {
    name: 'bucket-confirmed-before-written',
    rule: 'A node acknowledges a bucket change only after it is on disk.',
    test: 'test/server/cluster/buckets.slow.test.ts',
    edits: [
      {
        file: 'server/node/peer-service.ts',
        find: 'cluster.persisted.then(answer,',
        replace: 'Promise.resolve().then(answer,'
      }
    ]
  },
  {
    name: 'some-buckets-fetched',
    rule: 'A node fetches all groups of buckets that differ, however many messages that takes.',
    test: 'test/server/cluster/buckets.slow.test.ts',
    edits: [
      {
        file: 'server/peers/metadata-gossip.ts',
        find: 'if (outcome.next > from)',
        replace: 'if (outcome.next < 0)'
      }
    ]
  },
  {
    name: 'forwarded-write-applied-late',
    rule: 'A forwarded write is not started after its sender has timed out.',
    test: 'test/server/requests/write/writing.slow.test.ts',
    edits: [
      {
        file: 'server/requests/write/forwarding.ts',
        find: 'nowMs > request.notAfterMs - marginMs',
        replace: 'request.notAfterMs < 0'
      }
    ]
  },
  {
    name: 'deletes-refused-with-values',
    rule: 'A nearly full disk accepts deletes.',
    test: 'test/server/process/nearly-full-disk.slow.test.ts',
    edits: [
      {
        file: 'server/process/full-disk.ts',
        find: "if (full === null || (kind === 'delete' && full.acceptsDeletes)) return null",
        replace: 'if (full === null) return null'
      }
    ]
  },
  {
    name: 'values-from-the-reserve-for-deletes',
    rule: 'A nearly full disk accepts rows from peers only if they add no value.',
    test: 'test/server/process/nearly-full-disk.slow.test.ts',
    edits: [
      {
        file: 'server/replica/local-replica.ts',
        find: 'kindOfIngest(held, decodeForeignObject(object),',
        replace: 'kindOfIngest(held, [],'
      }
    ]
  },
  {
    name: 'context-of-any-key',
    rule: 'A context is bound to its bucket and key.',
    edits: [
      {
        file: 'server/requests/context-token.ts',
        find: 'return hasher(head, key.bucket, key.key, content)',
        replace: 'return hasher(content)'
      }
    ]
  },
  {
    name: 'acknowledgements-counted',
    rule: 'A duplicate acknowledgement counts once.',
    edits: [
      {
        file: 'server/peers/peer-link.ts',
        find: '#nextId = 1',
        replace: '#nextId = 1; #completed = new Map()'
      },
      {
        file: 'server/peers/peer-link.ts',
        find: 'if (pending === undefined) return',
        replace: `if (pending === undefined) return this.#completed.get(id)?.(outcome)
    if (outcome.kind !== 'noResponse') this.#completed.set(id, pending.callback)`
      },
      {
        file: writeTally,
        find: 'if (!this.counts(replica)) this.#answers.set(replica, answer)',
        replace: "this.#answers.set(this.counts(replica) ? replica + '+' : replica, answer)"
      },
      {
        file: writeTally,
        find: '    for (const replica of this.replicas) if (this.counts(replica)) count++\n',
        replace:
          '    for (const replica of this.#answers.keys()) if (this.counts(replica)) count++\n'
      },
      {
        file: writeTally,
        find: 'if (isMetBy(this.quorum, this.counts)) {',
        replace: 'if (this.acknowledged >= (this.quorum[0]?.needed ?? 1)) {'
      }
    ]
  },
  {
    name: 'old-epoch-accepted',
    rule: 'A request with a mismatched ring epoch is refused.',
    edits: [
      {
        file: 'server/node/peer-service.ts',
        find: 'if (origin.epoch !== cluster.ring.epoch) return respond(',
        replace: "if (origin.epoch === '') return respond("
      },
      {
        file: 'server/node/peer-service.ts',
        find: 'isFenced && origin.epoch',
        replace: 'false && origin.epoch'
      }
    ]
  },
  {
    name: 'duplicate-request-executed',
    rule: 'A duplicate request is executed once.',
    edits: [
      {
        file: 'server/peers/peer-acceptor.ts',
        find: '    if (this.#recentIds.seen(id)) return\n',
        replace: ''
      }
    ]
  },
  {
    name: 'write-started-after-pause',
    rule: 'After a process pause, a node starts no write that may have timed out.',
    test: 'test/server/requests/write/writing.slow.test.ts',
    edits: [
      {
        file: 'server/peers/pause-detector.ts',
        find: 'return nowMs > this.dueMs + pauseMs || this.#endedMs > sinceMs',
        replace: 'return nowMs < sinceMs'
      }
    ]
  },
  {
    name: 'forwarded-twice',
    rule: 'A forwarded write with an unknown outcome is not forwarded again.',
    situation: forwardedWrites,
    edits: [
      {
        file: 'server/requests/write/forwarding.ts',
        find: "if (refusal.details['stored'] !== false)",
        replace: "if (outcome.kind === 'failure' && refusal.details['stored'] !== false)"
      }
    ]
  },
  {
    name: 'read-before-quorum',
    rule: 'A read is answered once R replicas have answered.',
    edits: [
      {
        file: readTally,
        find: 'isMetBy(this.#quorum, this.#counts) && this.answered >= this.#answersMin',
        replace: 'this.answered >= Math.max(1, this.#answersMin)'
      }
    ]
  },
  {
    name: 'hints-not-read',
    rule: 'A replica that missed writes counts for a read only together with its hints.',
    situation: returningReplicas,
    edits: [
      {
        file: 'server/requests/read/read-plan.ts',
        find: 'hintHoldersOf(context, partition)',
        replace: 'null'
      }
    ]
  },
  {
    name: 'replica-before-its-hints',
    rule: 'A replica that has missed writes is asked after the nodes that keep hints for it.',
    test: returnedReplicasTest,
    edits: [
      {
        file: readOperation,
        find: 'Promise.all(holders.map((id) => this.#readHints(id, replica)))',
        replace: 'Promise.resolve([null])'
      }
    ]
  },
  {
    name: 'hint-acknowledged-unannounced',
    rule: 'A hint counts for a write only after all nodes know the hint holders of its target.',
    test: returnedReplicasTest,
    edits: [
      {
        file: 'server/replica/local-hints.ts',
        find: '    await Promise.all(announcements)\n',
        replace: ''
      }
    ]
  },
  {
    name: 'stale-hint-announcement-used',
    rule: "A peer's announcement of its hints expires.",
    test: returnedReplicasTest,
    edits: [
      { file: 'server/peers/reported-hints.ts', find: 'this.#knownMs < sinceMs || ', replace: '' }
    ]
  },
  {
    name: 'hinted-keys-not-listed',
    rule: 'A listing includes the hints for the replicas that it reads.',
    test: returnedReplicasTest,
    edits: [
      {
        file: 'server/requests/list/key-scan.ts',
        find: 'alignSlices([...hints, ...rows])',
        replace: 'alignSlices(rows)'
      }
    ]
  },
  {
    name: 'failure-counts-as-not-found',
    rule: 'A failed replica read does not count as not found.',
    edits: [
      {
        file: readTally,
        find: '    this.#answers.set(replica, answer)\n',
        replace: `    const nothing = { kind: 'versions', versions: [], objectHash: hashObject([]) } as const
    this.#answers.set(replica, ['versions', 'damaged'].includes(answer.kind) ? answer : nothing)\n`
      }
    ]
  },
  {
    name: 'failure-counts-as-acknowledged',
    rule: 'A replica that did not answer a write has not acknowledged it.',
    edits: [
      {
        file: writeOperation,
        find: "reason === 'timeout' ? 'timeout' : 'failed'",
        replace: "reason === 'timeout' ? 'acknowledged' : 'failed'"
      },
      {
        file: writeOperation,
        find: "this.#advance('timeout')",
        replace: "this.#advance('acknowledged')"
      }
    ]
  },
  {
    name: 'replicas-that-are-up',
    rule: "The ring determines a key's replicas, whether they are up or down.",
    situation: manyHints,
    edits: [
      {
        file: 'server/requests/open-requests.ts',
        find: 'cluster.ring.replicas(context.partitionOf(key))',
        replace:
          'cluster.ring.preferenceList(context.partitionOf(key)).filter(context.isUp).slice(0, 3)'
      },
      {
        file: 'server/requests/write/write-coordinator.ts',
        find: 'ring.replicas(partition)',
        replace: 'context.replicasOf(key)'
      },
      {
        file: 'server/requests/read/read-plan.ts',
        find: 'this.ring.replicas(partition)',
        replace: 'context.replicasOf(key)'
      }
    ]
  },
  {
    name: 'late-answer-unchecked',
    rule: 'An answer that arrives during a peer check is checked for resurrected versions too.',
    test: 'test/server/requests/read/late-answers.slow.test.ts',
    edits: [
      {
        file: readOperation,
        find: 'suspects.every(({ version }) => this.#conclusionOf(version.dot))',
        replace: 'suspects.length === 0 || this.#conclusions !== null'
      }
    ]
  },
  {
    name: 'no-widening',
    rule: 'A read with a causal context returns a result that covers it.',
    situation: laggingReplicas,
    edits: [
      {
        file: 'server/requests/read/read-operation.ts',
        find: 'if (descends(contextOf(versions), context)) return true\n',
        replace: 'if (descends(contextOf(versions), context) || context.size > 0) return true\n'
      }
    ]
  },
  {
    name: 'lost-request-forgotten',
    rule: 'Every request to a peer ends, even if its link is lost.',
    edits: [
      {
        file: 'server/peers/peer-link.ts',
        find: 'for (const id of this.#pending.keys()) this.#complete(id, lost)',
        replace: 'this.#pending.clear()'
      }
    ]
  },
  {
    name: 'no-deadline',
    rule: 'A request to a peer ends by its deadline.',
    edits: [
      {
        file: 'server/peers/peer-link.ts',
        find: 'if (deadlineMs > nowMs)',
        replace: 'if (deadlineMs > nowMs / 1e9)'
      }
    ]
  },
  {
    name: 'context-without-time',
    rule: 'A context carries a timestamp, so that the next write gets a later one.',
    situation: skewedClocks,
    edits: [
      {
        file: 'server/requests/context-token.ts',
        find: 'varint(timeMs)',
        replace: 'varint(0 * timeMs)'
      }
    ]
  },
  {
    name: 'page-skips-a-key',
    rule: 'A page that has no room for a key ends before it.',
    edits: [
      {
        file: 'server/requests/list/key-scan.ts',
        find: 'slice.value.keys[room]?.row',
        replace: 'slice.value.keys[room + 1]?.row'
      }
    ]
  },
  {
    name: 'deleted-keys-listed',
    rule: 'A listing omits deleted keys.',
    edits: [
      {
        file: 'server/requests/list/key-scan.ts',
        find: 'isAgreed ? first.live :',
        replace: 'isAgreed ||'
      }
    ]
  },
  {
    name: 'matched-version-kept',
    rule: 'A conditional write supersedes the version that it matched.',
    edits: [
      {
        file: 'server/requests/write/write-of.ts',
        find: 'context: contextOf(versions), contextTimeMs:',
        replace:
          'context: write.value === null ? contextOf(versions) : write.context, contextTimeMs:'
      }
    ]
  },
  {
    name: 'condition-of-one-replica',
    rule: 'A precondition is checked against a read quorum.',
    edits: [
      {
        file: 'server/requests/data-service.ts',
        find: 'const found = await this.#readBeforeWrite(bucket, key, request)',
        replace: 'const found = await this.#readBeforeWrite(bucket, key, { ...request, r: 1 })'
      }
    ]
  }
]
