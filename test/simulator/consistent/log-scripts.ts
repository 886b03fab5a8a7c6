import assert from 'node:assert/strict'
import type { Script, Stage } from './stage.ts'

/** A and B confirm a write, and both go down. Returns the first batch of that write in the log of B. */
async function writeWithoutC(s: Stage): Promise<number> {
  await s.run('A', 'put')
  await s.untilSettled()
  s.only('AB')
  const first = s.host('B').disk.logLength
  await s.run('A', 'append')
  await s.run('A', 'put', s.l)
  await s.cluster.kill(s.id('A'))
  s.host('B').crash()
  s.only('BC')
  return first
}

async function readWithoutA(s: Stage): Promise<void> {
  await s.cluster.sim.settle(s.host('B').start())
  await s.catchUp('BC')
  await s.attempt('C', 'get')
}

/** Scripts for docs/internals/storage.md#evidence-of-loss. */
export const logScripts = {
  'a replica with a shortened log is not trusted, even after another restart': {
    async play(s) {
      s.host('B').disk.loseBatches(await writeWithoutC(s))
      await s.cluster.sim.settle(s.host('B').start())
      await s.wait(1000)
      s.host('B').crash()
      await readWithoutA(s)
    }
  },

  'a replica with a hole in its log is not trusted': {
    async play(s) {
      const first = await writeWithoutC(s)
      s.host('B').disk.loseBatches(first, first + 1)
      await readWithoutA(s)
    }
  },

  'a power cut in the middle of a write keeps the ballots': {
    async play(s) {
      await s.run('A', 'put')
      const hosts = [...'ABC'].map(s.host)
      for (const { disk } of hosts) disk.stallMs = 60_000
      await s.attempt('A', 'append')
      for (const host of hosts) {
        host.disk.crash(0)
        host.crash()
        host.disk.stallMs = 0
      }
      await s.cluster.startNodes(s.id('B'), s.id('C'))
      assert.equal(s.ballotRow('B').disk, 'sound')
      await s.catchUp('BC')
      await s.run('C', 'get')
    }
  }
} satisfies Record<string, Script>
