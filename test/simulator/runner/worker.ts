import { enableCompileCache, flushCompileCache, registerHooks } from 'node:module'
import { join } from 'node:path'
import { parentPort, workerData } from 'node:worker_threads'
import type { LifeTask, WorkerMessage } from './pool.ts'

/** A worker thread that runs the lives it receives, one at a time. */

const port = parentPort
if (port === null) throw new Error('this file must run in a worker thread of LifePool')
const tell = (message: WorkerMessage) => port.postMessage(message)

const replacedFiles: ReadonlyMap<string, string> = workerData
registerHooks({
  load(url, context, load) {
    const loaded = load(url, context)
    const source = replacedFiles.get(url)
    return source === undefined ? loaded : { ...loaded, source }
  }
})
// Each mutant needs a new thread, which would otherwise strip the types of the whole program again.
enableCompileCache(join(import.meta.dirname, '../../../node_modules/.cache/compiled'))
const { live } = await import('../life.ts')
const { play } = await import('../consistent/play.ts')
flushCompileCache()

async function run({ seed, override, endsAt, script }: LifeTask): Promise<void> {
  try {
    tell({ kind: 'lived', report: await (script ? play(script) : live(seed, override, endsAt)) })
  } catch (thrown) {
    // An uncaught error from a simulated event.
    const stack = thrown instanceof Error ? thrown.stack : undefined
    tell({ kind: 'threw', stack: stack ?? String(thrown) })
  }
}

port.on('message', (task: LifeTask) => void run(task))
tell({ kind: 'loaded' })
