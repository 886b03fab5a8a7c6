import { parentPort } from 'node:worker_threads'
import { live } from '../life.ts'
import type { LifeTask, WorkerMessage } from './pool.ts'

/** A worker thread that runs the lives it receives, one at a time. */

const port = parentPort
if (port === null) throw new Error('this file must run in a worker thread of LifePool')
const tell = (message: WorkerMessage) => port.postMessage(message)

async function run({ seed, override }: LifeTask): Promise<void> {
  try {
    tell({ kind: 'lived', report: await live(seed, override) })
  } catch (thrown) {
    // An uncaught error from a simulated event.
    const stack = thrown instanceof Error ? thrown.stack : undefined
    tell({ kind: 'threw', stack: stack ?? String(thrown) })
  }
}

port.on('message', (task: LifeTask) => void run(task))
tell({ kind: 'loaded' })
