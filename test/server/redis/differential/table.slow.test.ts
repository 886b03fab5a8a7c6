import assert from 'node:assert/strict'
import { test } from 'node:test'
import { keyCommands } from '../../../../server/redis/commands/table.ts'
import type { Protocol } from '../../../../server/redis/reply.ts'
import { LocalKey } from '../commands/local-key.ts'
import { firstDifference, valkeyFlags } from './compare.ts'
import { scripts } from './scripts.ts'
import { Sequence } from './sequences.ts'
import { lacksValkey, openPipeline, type Pipeline, startValkey } from './valkey.ts'

const sequences = Number(process.env['SEQUENCES'] ?? 100)

/** Runs the commands on a new key, in lists of the given length. */
function localPipeline(protocol: Protocol, length: number): Pipeline {
  return async (commands) => {
    const key = Object.assign(new LocalKey(), { nowMs: Date.now() })
    const replies: string[] = []
    while (replies.length < commands.length)
      replies.push(
        ...((await key.list(commands.slice(replies.length, replies.length + length), {
          protocol
        })) ?? [])
      )
    return replies
  }
}

for (const protocol of [2, 3] as const) {
  test(`the table of commands replies as Valkey does in RESP${protocol}`, {
    skip: lacksValkey
  }, async (t) => {
    const valkey = await openPipeline(t, await startValkey(t, ...valkeyFlags))
    await valkey([['HELLO', String(protocol)]])
    const cases = scripts.map((script, i) => [
      ['EVAL', script, '1', `script${i}`, 'a'],
      ['TYPE', `script${i}`]
    ])
    for (let seed = 0; seed < sequences; seed++) {
      const sequence = new Sequence(2 * seed + protocol)
      cases.push(Array.from({ length: 40 }, () => sequence.next()))
    }
    cases.push([
      ['RENAME', 'same', 'same'],
      ['SET', 'same', 'a'],
      ['RENAME', 'same', 'same']
    ])
    const doubles = Array.from({ length: 10 * sequences }, (_, i) =>
      String(i % 2 ? Math.sin(i) * 10 ** ((i % 630) - 322) : i / 1000)
    )
    for (let i = 0; i < doubles.length; i += 100)
      cases.push(doubles.slice(i, i + 100).map((score) => ['ZINCRBY', `doubles${i}`, score, score]))
    const differences: (string | null)[] = []
    for (const [i, commands] of cases.entries())
      differences.push(
        await firstDifference(commands, localPipeline(protocol, 1 + (i % 4)), valkey)
      )
    assert.ok(!differences.some(Boolean), differences.filter(Boolean).join('\n'))
    const tried = new Set(cases.flat().map(([name]) => name?.toLowerCase()))
    assert.deepEqual(
      [...keyCommands.keys()].filter((name) => !tried.has(name)),
      []
    )
  })
}
