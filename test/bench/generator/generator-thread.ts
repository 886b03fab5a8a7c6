import { parentPort } from 'node:worker_threads'
import { LoadControl, type LoadPlan, runLoad } from '../../../cli/bench/run-load.ts'

// The entry point of a worker thread: runs each plan that it receives and posts the result.
parentPort?.on('message', async ([plan, memory]: [LoadPlan, SharedArrayBuffer]) => {
  parentPort?.postMessage(await runLoad(plan, new LoadControl(memory)))
})
