import { messageOf } from '../../../core/errors.ts'
import { type CopyOutcome, type CopyRequest, copyReadableRows } from './copy-readable-rows.ts'

// The child process that opens a damaged database, because LevelDB may abort it.

process.on('disconnect', () => process.exit())
process.once('message', async (request: CopyRequest) => {
  const outcome = await copyReadableRows(request).then(
    (counts): CopyOutcome => ({ kind: 'copied', counts }),
    (thrown): CopyOutcome => ({ kind: 'failed', reason: messageOf(thrown) })
  )
  process.send?.(outcome, () => process.exit())
})
