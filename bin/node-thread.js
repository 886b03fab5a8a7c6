import { Worker } from 'node:worker_threads'

/** `--max-semi-space-size` and `--max-old-space-size` override these. */
const resourceLimits = { maxYoungGenerationSizeMb: 48, maxOldGenerationSizeMb: 1024 }

/**
 * Runs a node in a worker thread, the only documented way for a program to size its own heap. With V8's defaults a
 * node under load needs a third more memory (decision 0019). The main thread only forwards signals, which
 * `server/process/signals.ts` receives.
 */
export function startNodeThread(argv) {
  // Makes all files of the node private, LevelDB's too. A worker thread cannot set the mask.
  process.umask(0o077)
  const worker = new Worker(new URL('./anneal.js', import.meta.url), { argv, resourceLimits })
  worker.on('exit', (code) => {
    process.exitCode = code
  })
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'])
    process.on(signal, () => worker.postMessage(signal))
  // The demo and the benchmarks hold stdin open, so that their nodes stop even if they are killed.
  if (process.env.ANNEAL_PARENT_PIPE === '1') {
    const stop = () => worker.postMessage('the parent process has exited')
    process.stdin.on('end', stop).on('error', stop).resume()
    worker.on('exit', () => process.stdin.destroy())
  }
}
