import { messageOf } from '../../../core/errors.ts'
import { type SalvageRequest, salvageLevel } from './copy-readable-rows.ts'

// The child process that opens a damaged database, because LevelDB may abort it.

// Ctrl-C reaches the whole process group, but the parent decides when this process ends.
process.on('SIGINT', () => {})
process.on('disconnect', () => process.exit())
process.once('message', async (request: SalvageRequest) => {
  const failure = await salvageLevel(request).then(() => null, messageOf)
  process.send?.({ failure }, () => process.exit())
})
