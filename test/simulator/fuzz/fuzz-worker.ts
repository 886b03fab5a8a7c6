import { parentPort } from 'node:worker_threads'
import { fuzz, timeMsMax } from './fuzz-run.ts'
import { targetOf } from './targets.ts'
import type { FuzzJob } from './worker-pool.ts'

/** A worker thread runs one job at a time and posts its result. */

parentPort?.on('message', (message) => {
  // Only the main thread of the same program can send here.
  const job = message as FuzzJob
  const target = targetOf(job.target, job.seed)
  if (target === null) throw new Error(`there is no target ${job.target}`)
  void fuzz(target, job, { timeMsMax }).then((result) => parentPort?.postMessage(result))
})
