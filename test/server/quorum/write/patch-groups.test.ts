import assert from 'node:assert/strict'
import { test } from 'node:test'
import { mebi } from '../../../../core/limits.ts'
import { deadlinesOf, pause } from '../../../../core/waiting.ts'
import type { CoordinatorContext } from '../../../../server/quorum/coordinator-context.ts'
import { DocumentTurns } from '../../../../server/quorum/document-turns.ts'
import type { KeyWrite, WriteResult } from '../../../../server/quorum/write/key-write.ts'
import { PatchGroups } from '../../../../server/quorum/write/patch-groups.ts'
import { VirtualTime } from '../../../simulator/world/virtual-time.ts'

/** Sends a patch every 10 ms for a second, and returns the number of versions. `store` stands for the write of a version. */
async function versionsWith(
  store: (time: VirtualTime, turns: DocumentTurns) => unknown
): Promise<number> {
  const time = new VirtualTime()
  const documentTurns = new DocumentTurns(time.clock, time.timers)
  const context = { deadlines: deadlinesOf(time.timers), documentTurns } as CoordinatorContext
  let versions = 0
  const groups = new PatchGroups(context, async () => {
    versions++
    return (await store(time, documentTurns)) as WriteResult
  })
  const change = { kind: 'patch', context: new Map(), group: { patches: [{ operations: [] }] } }
  const request = { deadline: { atMs: 5000, leftMs: 5000 } }
  const write = { key: { id: 'k' }, terms: {}, change, request } as unknown as KeyWrite
  for (let i = 0; i < 100; i++) {
    void groups.write(write, 'replica')
    await time.advance(10)
  }
  await time.advance(60_000)
  return versions
}

test('the patches of a large document form one group while its turns are taken', async () => {
  const versions = await versionsWith((time, turns) =>
    turns.run(mebi, () => pause(time.timers, 100))
  )
  assert.ok(versions <= 11, `${versions} versions`)
})

test('a patch does not wait for the far replicas of the version before it', async () => {
  const versions = await versionsWith((time) => pause(time.timers, 100))
  assert.ok(versions >= 50, `${versions} versions`)
})
