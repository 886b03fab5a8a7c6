import type { Mutant } from './mutant.ts'

const jointQuorums = 'test/server/membership/joint-quorums.slow.test.ts'
const completion = 'test/server/membership/completion.slow.test.ts'
const formerReplicas = 'test/server/membership/former-replicas.slow.test.ts'
const abstention = 'test/server/membership/abstention.slow.test.ts'
const failures = 'test/server/membership/failures.slow.test.ts'

/** Mutants of the rules for changing the members. */
export const topologyMutants: readonly Mutant[] = [
  {
    name: 'quorum-in-old-layout',
    rule: 'A request needs its quorum in the newest layout in force.',
    test: jointQuorums,
    edits: [
      {
        file: 'server/requests/quorum.ts',
        find: 'if (i === inForce.length - 1) return groups',
        replace: 'if (i === inForce.length - 1) return []'
      }
    ]
  },
  {
    name: 'quorum-in-new-layout',
    rule: 'A request needs its quorum in the older layouts in force.',
    test: jointQuorums,
    edits: [
      {
        file: 'server/requests/quorum.ts',
        find: 'needed: Math.min(group.needed, group.replicas.length)',
        replace: 'needed: 0'
      }
    ]
  },
  {
    name: 'in-force-before-filled',
    rule: 'New replicas count in quorums only once most of them are filled.',
    test: jointQuorums,
    edits: [
      {
        file: 'ring/membership/transitions.ts',
        find: 'return isFilled && isCancel(proposal) ?',
        replace: 'return true ?'
      }
    ]
  },
  {
    name: 'pending-gets-no-writes',
    rule: 'A replica that is being filled gets new writes.',
    test: jointQuorums,
    edits: [
      {
        file: 'server/requests/write/write-operation.ts',
        find: 'if (this.#ring.filling === null) return []',
        replace: 'if (this.#ring) return []'
      }
    ]
  },
  {
    name: 'unfilled-fills-another',
    rule: 'A replica that is not filled fills no other.',
    test: jointQuorums,
    edits: [
      {
        file: 'repair/anti-entropy/responder/responder-session.ts',
        find: 'if (replica.isUnfilled(partition)) return RootStatus.UNFILLED',
        replace: 'if (replica.isUnfilled(partition)) return null'
      }
    ]
  },
  {
    name: 'complete-without-catching-up',
    rule: 'A new replica catches up once more while its layout is in force.',
    test: completion,
    edits: [
      {
        file: 'repair/membership/catch-up.ts',
        find: "if (ring.phase !== 'joint' || !isNewest",
        replace: 'if (true || !isNewest'
      }
    ]
  },
  {
    name: 'caught-up-with-one',
    rule: 'A new replica catches up with a majority of each older layout.',
    test: completion,
    edits: [
      {
        file: 'repair/membership/catch-up.ts',
        find: '!hasMajority(layout, partition, isEqual, ring.dead)',
        replace: '!layout.replicas[partition]?.some(isEqual)'
      }
    ]
  },
  {
    name: 'caught-up-in-earlier-epoch',
    rule: 'Only sessions of the present epoch complete a layout.',
    test: completion,
    edits: [
      {
        file: 'repair/membership/catch-up.ts',
        find: 'this.#findings = new Map()\n    this.#backoffs.clear()',
        replace:
          "this.#findings = new Map()\n    if (ring.phase === 'filling') this.#earlier.clear()\n    this.#backoffs.clear()"
      },
      {
        file: 'repair/membership/catch-up.ts',
        find: "  #lastProblem = ''\n  /**",
        replace: "  #lastProblem = ''\n  #earlier = new Map<number, Findings>()\n  /**"
      },
      {
        file: 'repair/membership/catch-up.ts',
        find: 'const found = new Findings()',
        replace:
          'const found = this.#earlier.get(partition) ?? new Findings()\n      this.#earlier.set(partition, found)'
      }
    ]
  },
  {
    name: 'complete-by-one',
    rule: 'A layout is complete only when a majority of its replicas has caught up.',
    test: completion,
    edits: [
      {
        file: 'server/membership/holdups.ts',
        find: 'if (!hasMajority(target, partition, isDone)) return',
        replace: 'if (!wanted.some(isDone)) return'
      }
    ]
  },
  {
    name: 'change-by-minority',
    rule: 'A change advances only with a majority of each older layout.',
    test: completion,
    edits: [
      {
        file: 'server/membership/holdups.ts',
        find: 'if (unmet.length > 0) {',
        replace:
          "if (ring.phase === 'filling' && wanted.some(isDone) && unmet.length > 0) return []\n  if (unmet.length > 0) {"
      }
    ]
  },
  {
    name: 'watermark-during-change',
    rule: 'No watermark rises before the former replicas have handed over.',
    test: formerReplicas,
    edits: [
      {
        file: 'server/node/open-replica.ts',
        find: "isChanging: () => cluster.ring.phase !== 'settled'",
        replace: 'isChanging: () => false'
      }
    ]
  },
  {
    name: 'proofs-of-earlier-epoch',
    rule: 'Pair proofs are dropped at each new epoch.',
    test: formerReplicas,
    edits: [
      {
        file: 'repair/tombstones/watermarks.ts',
        find: 'this.#proofs.dropAll()',
        replace: ''
      }
    ]
  },
  {
    name: 'settled-without-former-replica',
    rule: 'A layout settles only after every former replica has answered.',
    test: formerReplicas,
    edits: [
      {
        file: 'server/membership/holdups.ts',
        find: 'if (isGone || !mayHold || isDone) continue',
        replace: 'if (isGone || !mayHold || isDone || answer === undefined) continue'
      }
    ]
  },
  {
    name: 'leftovers-deleted',
    rule: 'A former replica hands its rows over before it deletes them.',
    test: formerReplicas,
    edits: [
      {
        file: 'repair/membership/handover.ts',
        find: 'result: isSafe || row === null ?',
        replace: 'result: true || row === null ?'
      }
    ]
  },
  {
    name: 'leftovers-equal-with-one',
    rule: 'A leftover row is deleted only if a majority has the same leaf.',
    test: formerReplicas,
    edits: [
      {
        file: 'repair/membership/handover.ts',
        find: 'isMajority((equal) => equal?.[leaf] === true)',
        replace: 'answers.some((equal) => equal?.[leaf] === true)'
      }
    ]
  },
  {
    name: 'leftovers-sent-to-one',
    rule: 'A hint for a node that is no replica goes to a majority.',
    test: formerReplicas,
    edits: [
      {
        file: 'server/node/open-hints.ts',
        find: 'isMajorityInForce(cluster.ring, parts.partitionOf(key), ids)',
        replace: 'ids.length > 0'
      }
    ]
  },
  {
    name: 'left-with-hints',
    rule: 'A node has left only when it keeps no hints.',
    test: formerReplicas,
    edits: [
      {
        file: 'server/membership/progress.ts',
        find: 'hints.targets.length > 0 || remoteHints',
        replace: 'remoteHints'
      }
    ]
  },
  {
    name: 'returning-replica-is-filled',
    rule: 'A replica that returns to a partition is filled again.',
    test: formerReplicas,
    edits: [
      {
        file: 'repair/membership/filled-partitions.ts',
        find: '[...(this.#filled ?? founded)].filter(isKept)',
        replace: 'this.#filled ?? founded'
      }
    ]
  },
  {
    name: 'filled-despite-missed-cancel',
    rule: 'A new node that has missed the end of its change is filled again.',
    test: formerReplicas,
    edits: [
      { file: 'server/node/open-replica.ts', find: '(isKnown ? ring', replace: '(true ? ring' }
    ]
  },
  {
    name: 'watermark-without-rows',
    rule: 'A replica that gives a partition up forgets its watermark.',
    test: formerReplicas,
    edits: [
      {
        file: 'server/node/open-replica.ts',
        find: 'watermarks.endEpoch(isKept)',
        replace: 'watermarks.endEpoch(() => true)'
      }
    ]
  },
  {
    name: 'unfilled-serves-reads',
    rule: 'A replica that is not filled serves no reads.',
    test: formerReplicas,
    edits: [
      {
        file: 'repair/ingest/ingest.ts',
        find: "if (roleIn(partition) !== 'filled') return true",
        replace: "if (roleIn(partition) === 'none') return true"
      }
    ]
  },
  {
    name: 'unfilled-coordinates',
    rule: 'A replica that is not filled coordinates no write.',
    test: formerReplicas,
    edits: [
      {
        file: 'server/requests/write/forwarding.ts',
        find: ' || ingest.isUnfilled(key)) return false',
        replace: ') return false'
      }
    ]
  },
  {
    name: 'old-disk-fills',
    rule: 'A replica that is behind fills no other.',
    test: abstention,
    edits: [
      {
        file: 'repair/anti-entropy/responder/responder-session.ts',
        find: 'catchesUp && replica.isBehind(partition) ?',
        replace: 'false ?'
      }
    ]
  },
  {
    name: 'unfilled-votes',
    rule: 'A replica that is not filled abstains from a peer check.',
    test: abstention,
    edits: [
      {
        file: 'repair/ingest/ingest.ts',
        find: "if (this.isUnfilled(key)) return { floor, votes: dots.map(() => 'unfilled') }",
        replace: ''
      }
    ]
  },
  {
    name: 'dead-are-awaited',
    rule: 'A change does not wait for the nodes that it declares dead.',
    test: failures,
    edits: [
      {
        file: 'server/membership/holdups.ts',
        find: "const isGone = state === 'removed' || (state",
        replace: "const isGone = (state !== 'removed' && state"
      }
    ]
  },
  {
    name: 'dead-when-announced',
    rule: 'A node counts as dead only once its layout is in force.',
    test: failures,
    edits: [
      {
        file: 'ring/membership/transitions.ts',
        find: 'const announced = { ...metadata, layouts, members }',
        replace:
          "const isDead = ({ id }: Member) => proposal.dead.includes(id)\n  const announced = { ...metadata, layouts, members: withState({ ...metadata, members }, 'removed', isDead) }"
      }
    ]
  },
  {
    name: 'no-way-out',
    rule: 'An older layout needs no more answers than it has living replicas.',
    test: jointQuorums,
    edits: [
      {
        file: 'server/requests/quorum.ts',
        find: 'Math.min(group.needed, group.replicas.length)',
        replace: 'group.needed'
      }
    ]
  },
  {
    name: 'floor-lost-in-change',
    rule: 'A replica keeps its floor when its proofs are dropped.',
    test: 'test/repair/tombstones/watermark-facts.test.ts',
    edits: [
      {
        file: 'repair/tombstones/watermarks.ts',
        find: "this.#vectors.set('floor', partition, floor.size === 0 ? null : floor)",
        replace: "this.#vectors.set('floor', partition, null)"
      }
    ]
  },
  {
    name: 'newcomer-without-floor',
    rule: 'A new replica adopts the floor of the replica that fills it.',
    test: 'test/repair/tombstones/watermark-facts.test.ts',
    edits: [
      {
        file: 'repair/tombstones/watermark-facts.ts',
        find: 'this.#watermarks.joinFloor(partition, vector, table)',
        replace: 'continue'
      }
    ]
  }
]
