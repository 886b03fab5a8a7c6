import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../../core/errors.ts'
import { openFiles } from '../level.ts'
import type { LevelOptions } from '../level-options.ts'
import { readableEntries, type SalvageWay, salvageLevel } from './copy-readable-rows.ts'

// The child process that opens a damaged database, because LevelDB may abort it.

export interface SalvageRequest {
  readonly directory: string
  readonly options: LevelOptions
  readonly task:
    | { readonly kind: 'compact' | 'read' }
    | { readonly kind: SalvageWay; readonly into: string; readonly leftOut: readonly string[] }
}

/** LevelDB starts to compact as soon as it is open. */
const compactProbeMs = 2000
/** Enough for a few GiB. */
const readProbeMs = 60_000

// Ctrl-C reaches the whole process group, but the parent decides when this process ends.
process.on('SIGINT', () => {})
process.on('disconnect', () => process.exit())
process.once('message', async (request: SalvageRequest) => {
  const failure = await perform(request).then(() => null, messageOf)
  process.send?.({ failure }, () => process.exit())
})

async function perform({ directory, options, task }: SalvageRequest): Promise<unknown> {
  if ('into' in task) return salvageLevel(directory, task.into, options, task.kind, task.leftOut)
  const level = await openFiles(directory, options)
  const endMs = performance.now() + readProbeMs
  if (task.kind === 'compact') await sleep(compactProbeMs)
  else for await (const _ of readableEntries(level)) if (performance.now() > endMs) break
  return level.close()
}
