import { constants, fstatSync, openSync, writeSync } from 'node:fs'
import { mebi } from '../../core/limits.ts'

const waitingBytesMax = mebi
const retryMs = 100

/** The descriptors of a server's output. A supervised process logs to a descriptor of its own: see `Child.start`. */
export const descriptors = { log: 1, errors: 2, supervisedLog: 4 }

/**
 * Returns a function that writes text to a descriptor, and that neither blocks, throws nor delays the exit. While the
 * reader keeps up, the text is written before the function returns, so a crash loses none. Otherwise a mebibyte waits, and
 * further texts are dropped. `onResume` gets their number when the reader has caught up.
 */
export function openOutput(
  inherited: number,
  onResume?: (dropped: number) => void
): (text: string) => void {
  const descriptor = nonBlocking(inherited)
  const waiting: Buffer[] = []
  let waitingBytes = 0
  let dropped = 0
  const retry = setTimeout(flush, retryMs).unref()

  function flush(): void {
    try {
      for (let next = waiting[0]; next !== undefined; next = waiting[0]) {
        const written = writeSync(descriptor, next)
        waitingBytes -= written
        if (written < next.length) waiting[0] = next.subarray(written)
        else waiting.shift()
      }
    } catch {
      // Any error may pass: a disk gets room again, and a named pipe a new reader.
      retry.refresh()
      return
    }
    const count = dropped
    dropped = 0
    if (count > 0) onResume?.(count)
  }

  return (text) => {
    if (waitingBytes < waitingBytesMax) {
      waiting.push(Buffer.from(text))
      waitingBytes += Buffer.byteLength(text)
    } else dropped++
    flush()
  }
}

/**
 * Opens a pipe or a terminal again, because any process that shares the inherited descriptor can make it block. A socket
 * cannot be opened again. Node.js makes it non-blocking when the main thread first uses `process.stdout` or `process.stderr`.
 */
function nonBlocking(inherited: number): number {
  const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants
  try {
    if (fstatSync(inherited).isFile()) return inherited
    return openSync(`/dev/fd/${inherited}`, O_WRONLY | O_NONBLOCK | O_NOCTTY)
  } catch {
    return inherited
  }
}
