import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcess } from '../../../processes/harness/cluster-process.ts'
import { redisPortOf } from '../redis-client.ts'
import { firstDifference, valkeyFlags } from './compare.ts'
import { scripts } from './scripts.ts'
import { Sequence, timed, unordered } from './sequences.ts'
import { lacksValkey, openPipeline, startValkey } from './valkey.ts'

const sequences = Number(process.env['SEQUENCES'] ?? 60)

/** A command, or a transaction that may be watched, discarded or misused. */
function nextStep(sequence: Sequence): string[][] {
  if (sequence.below(6) > 0) return [sequence.next()]
  const sometimes = (odds: number, ...commands: string[][]) =>
    sequence.below(odds) === 0 ? commands : []
  const queued = Array.from({ length: sequence.below(5) }, () => sequence.next())
  return [
    ...sometimes(2, ['WATCH', sequence.key], sequence.next(), ...sometimes(6, ['UNWATCH'])),
    ['MULTI'],
    ...queued.filter(([name = '']) => !timed.test(name) && !unordered.test(name)),
    ...sometimes(20, ['MULTI']),
    ...sometimes(20, ['WATCH', sequence.key]),
    ...sometimes(20, ['NONSENSE', 'a']),
    ...sometimes(10, ['DISCARD']),
    ['EXEC']
  ]
}

test('a cluster replies to random commands as Valkey does', { skip: lacksValkey }, async (t) => {
  const cluster = await ClusterProcess.start({ servesRedis: true })
  t.after(() => cluster.stop())
  const valkey = await openPipeline(t, await startValkey(t, ...valkeyFlags))
  const differences: (string | null)[] = []
  for (const protocol of [2, 3]) {
    const anneal = await openPipeline(t, redisPortOf(cluster.node(protocol)))
    for (const server of [anneal, valkey])
      await server([
        ['HELLO', String(protocol)],
        ['SELECT', String(protocol)]
      ])
    const cases = scripts.map((script, i) => [
      ['SCRIPT', 'LOAD', script],
      ['EVAL', script, '1', `script${i}`, 'a']
    ])
    for (let seed = 0; seed < sequences; seed++) {
      const sequence = new Sequence(-2 * seed - protocol)
      cases.push(Array.from({ length: 25 }, () => nextStep(sequence)).flat())
    }
    for (const commands of cases) differences.push(await firstDifference(commands, anneal, valkey))
  }
  assert.ok(!differences.some(Boolean), differences.filter(Boolean).join('\n'))
})
