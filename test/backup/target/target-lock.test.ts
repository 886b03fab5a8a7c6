import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { commandPorts } from '../../../backup/ports.ts'
import type { FilePath, Target } from '../../../backup/target/target.ts'
import { TargetLock } from '../../../backup/target/target-lock.ts'

/** One node's access to shared files. Each call first awaits `gate`. */
function targetOf(files: Set<string>, gate: () => Promise<unknown> = () => sleep(0)): Target {
  const nameOf = (path: FilePath) => path.slice('locks/'.length)
  return {
    name: 'memory',
    list: () => gate().then(() => new Map([...files].map((name) => [name, 0]))),
    read: async () => null,
    write: (path) => gate().then(() => void files.add(nameOf(path))),
    remove: (path) => gate().then(() => void files.delete(nameOf(path)))
  }
}

function owner(nodeId: string, staleMs: number) {
  return {
    nodeId,
    staleMs,
    clusterId: 'c0ffee00',
    job: { ports: commandPorts, sleep },
    onWait() {}
  }
}

test('runs that start at once take turns and leave no file', async () => {
  const files = new Set<string>()
  let inside = 0
  const run = (node: string) =>
    TargetLock.hold(targetOf(files), owner(node, 3000), async (lock) => {
      assert.equal(++inside, 1)
      await lock.confirm()
      inside--
    })
  await Promise.all(['n1', 'n1', 'n2'].map(run))
  assert.equal(files.size, 0)
})

test('a holder that stalls at any step of a renewal learns that its lock was broken', async () => {
  for (const stallsAt of [0, 1]) {
    const files = new Set<string>()
    const breaker = () => TargetLock.hold(targetOf(files), owner('n2', 20), async () => {})
    let callsLeft = Number.POSITIVE_INFINITY
    const stalling = targetOf(files, async () => callsLeft-- === 0 && breaker())
    const run = TargetLock.hold(stalling, owner('n1', 60_000), (lock) => {
      callsLeft = stallsAt
      return lock.confirm()
    })
    await assert.rejects(run, /another one has taken over/)
    assert.equal(files.size, 0)
  }
})

test('a node does not wait for the lock of its own earlier process', async () => {
  const files = new Set(['n1_c0ffee00_0123456789abcdef_7'])
  const options = { ...owner('n1', 60_000), onWait: () => assert.fail('it waits') }
  await TargetLock.hold(targetOf(files), options, async () => {})
})
