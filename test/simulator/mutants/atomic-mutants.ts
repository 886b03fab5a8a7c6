import { consistentKeys } from '../situations.ts'
import type { Mutant } from './mutant.ts'

const apply = 'server/paxos/apply-commands.ts'
const resolver = 'server/atomic/intent-resolver.ts'
const steps = 'server/atomic/steps.ts'
const snapshot = 'server/atomic/snapshot.ts'
const transaction = 'server/atomic/atomic-transaction.ts'
const version = 'storage/versions/version.ts'
const writes = 'server/atomic/atomic-writes.ts'

/** Each mutant drops a rule of docs/internals/atomic.md, or a part of one. */
export const atomicMutants: readonly Mutant[] = [
  {
    name: 'other-keys-locked-first',
    rule: 'Rule 1: the anchor is locked first.',
    caughtBy: ['script'],
    script: 'no other key is locked before the anchor',
    edits: [
      {
        file: transaction,
        find: 'const needsTime =',
        replace:
          "for (const part of others) void this.#lockKey(part, 1, 'atOnce')\nconst needsTime ="
      }
    ]
  },
  {
    name: 'checked-key-not-locked',
    rule: 'Rule 2: a key that is only checked is locked too.',
    caughtBy: ['serializable'],
    script: 'a key that is only checked does not change before the decision',
    edits: [
      {
        file: steps,
        find: 'const transaction = isAnchor ? token : wanted.transaction',
        replace:
          'if (next === undefined && !isAnchor) return { result: tokenResult(token) }\nconst transaction = isAnchor ? token : wanted.transaction'
      }
    ]
  },
  {
    name: 'aborted-transaction-commits',
    rule: 'Rule 3: only a pending intent commits.',
    caughtBy: ['serializable'],
    script: 'a slow coordinator does not commit what a reader has aborted',
    edits: [
      {
        file: steps,
        find: "if (intent === null) return { result: failureResult('conflict', 0) }",
        replace: 'if (intent === null) return { result: committedResult(transaction) }'
      }
    ]
  },
  {
    name: 'reader-discards-by-itself',
    rule: 'Rule 4: only the anchor decides.',
    caughtBy: ['serializable'],
    script: 'a reader aborts a transaction at its anchor',
    edits: [
      {
        file: resolver,
        find: 'standing = await this.#ask(transaction, true)',
        replace: 'standing = null'
      }
    ]
  },
  {
    name: 'decision-without-receipt',
    rule: 'Rule 5: the decision has one receipt, whichever node asks for it.',
    caughtBy: ['serializable'],
    script: 'a repeat of a committed call changes nothing, and succeeds',
    edits: [
      {
        file: transaction,
        find: '{ ...command, identity }',
        replace: '{ ...command, identity: token ? undefined : identity }'
      }
    ]
  },
  {
    name: 'failed-repeat-without-receipt',
    rule: 'Rule 5: a repeat that fails leaves a receipt too.',
    caughtBy: ['serializable'],
    script: 'a first attempt does not commit after its repeat has failed',
    edits: [
      {
        file: writes,
        find: 'await decide(this, call, failCommand(outcome))',
        replace: '{ ...outcome, hasReceipt: true }'
      }
    ]
  },
  {
    name: 'anchor-released-first',
    rule: 'Rule 6: the anchor is released last.',
    caughtBy: ['serializable'],
    script: 'a transaction is finished although its coordinator dies between two releases',
    edits: [
      {
        file: resolver,
        find: 'await Promise.all(',
        replace: 'if (committed) await release(anchor, token)\nawait Promise.all('
      }
    ]
  },
  {
    name: 'release-of-any-transaction',
    rule: 'Rule 7: a release names its transaction.',
    caughtBy: ['serializable'],
    script: 'a late release leaves the next transaction alone',
    edits: [{ file: steps, find: 'intent?.transaction !== transaction', replace: '!intent' }]
  },
  {
    name: 'read-passes-intents',
    rule: 'Rule 8: reads resolve intents too.',
    caughtBy: ['serializable'],
    situation: consistentKeys,
    edits: [
      {
        file: 'server/paxos/command.ts',
        find: 'argument[6] === 1',
        replace: 'true'
      }
    ]
  },
  {
    name: 'late-lock-applied',
    rule: 'Rule 9: a release applies only the lock whose token the commit has named.',
    caughtBy: ['serializable'],
    script: 'a late lock does not apply a value again',
    edits: [
      {
        file: steps,
        find: 'readToken(reader) === intent.token',
        replace: 'readToken(reader) !== noToken'
      }
    ]
  },
  {
    name: 'late-lock-commits',
    rule: 'Rule 9: a commit names the token of the anchor.',
    caughtBy: ['serializable'],
    script: 'a late lock does not revive an aborted transaction',
    edits: [
      { file: steps, find: 'intent?.token === transaction ? intent : null', replace: 'intent' }
    ]
  },
  {
    name: 'locked-row-collected',
    rule: 'Rule 10: a row with an intent neither expires nor is collected.',
    caughtBy: ['serializable'],
    script: 'a locked row is neither expired nor collected',
    edits: [
      { file: version, find: 'return acceptance?.intent !== undefined', replace: 'return false' },
      {
        file: 'storage/rows/due-index.ts',
        find: 'if (intent !== undefined)',
        replace: 'if (false)'
      }
    ]
  },
  {
    name: 'locked-value-outlives-its-expiry',
    rule: 'Rule 10: a locked value expires when it is released.',
    caughtBy: ['script'],
    script: 'a value expires when its lock is discarded',
    edits: [
      {
        file: apply,
        find: 'this.state = { ...this.state, intent: bytes',
        replace:
          'this.state = { ...this.state, value: this.state.value && { ...this.state.value, expiresAtMs: 0 }, intent: bytes'
      }
    ]
  },
  {
    name: 'commit-in-the-next-generation',
    rule: 'Rule 11: all steps belong to one generation of the bucket.',
    caughtBy: ['script'],
    script: 'a transaction does not span a drop',
    edits: [
      {
        file: transaction,
        find: 'await decide(this.#host, this.#call, command, this.#token)',
        replace:
          "await decide(this.#host, this.#call, command, this.#token).catch(() => ({ kind: 'committed', isOwn: true }))"
      }
    ]
  },
  {
    name: 'intents-count-as-no-keys',
    rule: 'Rule 11: a bucket with an intent is not empty.',
    caughtBy: ['script'],
    script: 'a bucket whose values are still in intents keeps its type',
    edits: [
      {
        file: 'server/quorum/list/listings.ts',
        find: 'orIntent && versions.some(hasIntent)',
        replace: 'false'
      }
    ]
  },
  {
    name: 'checks-in-one-pass',
    rule: 'Rule 12: checks without a lock need the same revisions in two passes.',
    caughtBy: ['serializable'],
    script: 'a call with checks alone sees one instant',
    edits: [{ file: writes, find: 'return namesEtags', replace: 'return true' }]
  },
  {
    name: 'snapshot-in-one-pass',
    rule: 'Rule 12: a snapshot without a lock needs the same revisions in two passes.',
    caughtBy: ['serializable'],
    script: 'a snapshot sees one instant without a lock',
    edits: [{ file: snapshot, find: 'if (first.length <= 1)', replace: 'if (true)' }]
  },
  {
    name: 'snapshot-without-confirmation',
    rule: 'Rule 13: the values of a snapshot count only if its transaction was still pending after the last read.',
    caughtBy: ['serializable'],
    script: 'a snapshot whose locks were broken reads again',
    edits: [
      { file: transaction, find: 'standing === null ? conflict', replace: 'false ? conflict' }
    ]
  },
  {
    name: 'snapshot-keeps-its-early-reads',
    rule: 'Rule 16: a read from before a lock counts only if the lock has found the same revision.',
    caughtBy: ['serializable'],
    script: 'a snapshot reads again if a key has changed before its lock',
    edits: [{ file: snapshot, find: '!isCurrent &&', replace: 'false &&' }]
  },
  {
    name: 'keys-discarded-after-a-commit',
    rule: 'Rule 4: a coordinator that has sent its commit discards no intent before the anchor has answered.',
    caughtBy: ['serializable'],
    script: 'a commit whose answer is lost keeps all its writes',
    edits: [{ file: transaction, find: "this.#phase = 'committing'", replace: '' }]
  },
  {
    name: 'no-sweep',
    rule: 'The sweep resolves the intents that no command meets.',
    caughtBy: ['script'],
    script: 'the sweep ends the transactions of a dead node',
    edits: [
      {
        file: 'server/paxos/command-router.ts',
        find: 'this.#propose(key, evictReceipts',
        replace: 'this.proposer.submit(key, evictReceipts'
      }
    ]
  },
  {
    name: 'full-disk-keeps-a-lock',
    rule: 'A nearly full disk takes the steps that end a transaction.',
    caughtBy: ['script'],
    script: 'a transaction is released although the disks have filled',
    edits: [{ file: 'server/paxos/acceptor.ts', find: 'wasLocked ||', replace: '' }]
  }
]
