import { setTimeout as sleep } from 'node:timers/promises'
import { put } from '../../support/kv-client.ts'
import type { ServerProcess } from '../harness/server-process.ts'

const writers = 3
const valueBytes = 500_000
const pauseMs = 200

/** Writes large values for the given time. The convergence check covers them. */
export async function writeLargeValues(nodes: readonly ServerProcess[], ms: number): Promise<void> {
  const endMs = performance.now() + ms
  const write = async (_: unknown, writer: number) => {
    for (let i = 0; performance.now() < endMs; i++) {
      const node = nodes[(writer + i) % nodes.length]
      if (node === undefined) throw new RangeError('no node to write to')
      await put(node.url, `/kv/large/${writer}-${i}`, Buffer.alloc(valueBytes, `${writer} ${i} `))
      await sleep(pauseMs)
    }
  }
  await Promise.all(Array.from({ length: writers }, write))
}
