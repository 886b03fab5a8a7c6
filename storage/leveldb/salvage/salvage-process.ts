import { messageOf } from '../../../core/errors.ts'
import type { LevelOptions } from '../level-options.ts'
import { type SalvageWay, salvageLevel } from './copy-readable-rows.ts'

// The child process that opens a damaged database, because LevelDB may abort it.

export interface SalvageRequest {
  readonly directory: string
  readonly options: LevelOptions
  readonly way: SalvageWay
  readonly into: string
  readonly leftOut: readonly string[]
}

// Ctrl-C reaches the whole process group, but the parent decides when this process ends.
process.on('SIGINT', () => {})
process.on('disconnect', () => process.exit())
process.once('message', async ({ directory, into, options, way, leftOut }: SalvageRequest) => {
  const failure = await salvageLevel(directory, into, options, way, leftOut).then(
    () => null,
    messageOf
  )
  process.send?.({ failure }, () => process.exit())
})
