import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseProcStat } from '../../../server/process/proc-stat.ts'
import { bearer, rootToken } from '../../processes/harness/root-token.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'

/** The most CPU time that a node's event loop may spend while a small read waits. A busy machine raises it far less than elapsed time. */
const usualStallCpuMsMax = 1000
const probePauseMs = 10

/** The settings of the single node that gets the largest requests. */
export const nodeSettings = [
  'redis.multiAcrossKeys=allow',
  'replication.n=1',
  'storage.memory=512MiB'
]

/**
 * Runs `work` while another client reads a key again and again. It fails if the node ends, refuses one of those reads, or
 * computes for too long before it answers one. Only Linux reports the CPU time.
 */
export async function whileOthersAreServed<T>(
  node: ServerProcess,
  work: () => Promise<T>,
  stallCpuMsMax = usualStallCpuMsMax
): Promise<T> {
  let isDone = false
  const probing = async () => {
    while (!isDone) {
      await probe(node, stallCpuMsMax)
      await sleep(probePauseMs)
    }
    await probe(node, stallCpuMsMax)
  }
  const working = work().finally(() => {
    isDone = true
  })
  await Promise.allSettled([working, probing()]).then(([, probed]) => {
    assert.ok(node.isRunning, `the node has ended; ${node.lastLines()}`)
    if (probed.status === 'rejected') throw probed.reason
  })
  return working
}

async function probe(node: ServerProcess, stallCpuMsMax: number): Promise<void> {
  const beforeMs = cpuMsOf(node)
  const answer = await fetch(`${node.url}/kv/probe/missing`, { headers: bearer(rootToken) })
  const stallMs = cpuMsOf(node) - beforeMs
  const text = await answer.text()
  assert.equal(answer.status, 404, `another client was refused: ${text}`)
  assert.ok(stallMs <= stallCpuMsMax, `another client waited for ${stallMs} ms of CPU time`)
}

/** The CPU time of the node's event loop. LevelDB's compactions and scripts run in other threads, and no read waits for them. */
function cpuMsOf({ pid }: ServerProcess): number {
  if (process.platform !== 'linux') return 0
  return parseProcStat(readFileSync(`/proc/${pid}/task/${pid}/stat`, 'utf8'))?.cpuMs ?? 0
}
