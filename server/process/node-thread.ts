import { once } from 'node:events'
import { join } from 'node:path'
import { Worker, workerData } from 'node:worker_threads'
import { memoryBudget } from '../config/memory-budget.ts'
import type { Config } from '../config/schema.ts'
import { packageRoot } from './package-root.ts'

const mebi = 1024 * 1024

/**
 * Runs `anneal start` again in a worker thread, and resolves with its exit code. A worker is the only documented way for
 * a program to size its own heap (decision 0019). The main thread only forwards signals, which `signals.ts` receives.
 */
export async function runNodeThread(config: Config): Promise<number> {
  // Makes all files of the node private, LevelDB's too. A worker thread cannot set the mask.
  process.umask(0o077)
  const { youngHeapBytes, oldHeapBytes } = memoryBudget(config.storage)
  const worker = new Worker(join(packageRoot, 'bin', 'anneal.js'), {
    argv: ['start'],
    workerData: { config },
    resourceLimits: {
      maxYoungGenerationSizeMb: Math.floor(youngHeapBytes / mebi),
      maxOldGenerationSizeMb: Math.floor(oldHeapBytes / mebi)
    }
  })
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
    process.on(signal, () => worker.postMessage(signal))
  }
  // The demo and the benchmarks hold stdin open, so that their nodes stop even if they are killed.
  if (process.env['ANNEAL_PARENT_PIPE'] === '1') {
    const stop = () => worker.postMessage('the parent process has exited')
    process.stdin.on('end', stop).on('error', stop).resume()
    worker.on('exit', () => process.stdin.destroy())
  }
  const [exitCode] = await once(worker, 'exit')
  return exitCode
}

/** The settings that `runNodeThread` passed to this thread. Null in any other thread. */
export function configOfThread(): Config | null {
  return workerData?.config ?? null
}
