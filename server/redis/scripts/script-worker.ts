/** The thread of `ScriptRunner`. It sends one message when it is ready, and then one result for each job. */
import { Console } from 'node:console'
import { Writable } from 'node:stream'
import { parentPort, workerData } from 'node:worker_threads'
import { LRUCache } from 'lru-cache'
import { collectionCache } from '../commands/collection-cache.ts'
import { evaluateScript } from './evaluate-script.ts'
import { LuaSandbox } from './lua-sandbox.ts'
import { type ScriptJob, type ScriptResult, ScriptStopped, stoppedResult } from './script-job.ts'

/** By access token. Each may fill 64 MiB, and a new one takes about 10 ms. */
const sandboxes = new LRUCache<string, LuaSandbox>({ max: 4 })

async function run(job: ScriptJob): Promise<ScriptResult> {
  const { token } = job.sender
  const sandbox = sandboxes.get(token) ?? (await LuaSandbox.create())
  try {
    return evaluateScript(sandbox, job)
  } catch (thrown) {
    if (thrown instanceof ScriptStopped) return stoppedResult(thrown.message)
    throw thrown
  } finally {
    if (sandbox.isBroken) sandboxes.delete(token)
    else sandboxes.set(token, sandbox)
  }
}

collectionCache.bytesMax = workerData
// Emscripten prints a warning for a string that is not UTF-8, which does not belong in the node's log.
globalThis.console = new Console(new Writable({ write: (_chunk, _encoding, done) => done() }))
// The first sandbox takes far longer than the others, and that must not count against the deadline of a script.
await LuaSandbox.create()
parentPort?.on('message', async (job: ScriptJob) => parentPort?.postMessage(await run(job)))
parentPort?.postMessage('ready')
