/** The reads that the scan thread has the owner of the database make. The thread may starve, so it must hold no snapshot. */
import { once } from 'node:events'
import type { MessagePort } from 'node:worker_threads'
import { asBuffer } from '../../core/bytes.ts'
import { sumOf } from '../../core/lists.ts'
import type { Database } from '../rows/database.ts'

export type ScanReads = Pick<Database, 'slice' | 'getMany'>

type ReadRequest =
  | { readonly kind: 'slice'; readonly keys: PackedBuffers; readonly limit: number }
  | { readonly kind: 'getMany'; readonly keys: PackedBuffers }

/** Buffers in one block of memory, which passes to another thread without a copy. A length of -1 stands for a missing one. */
interface PackedBuffers {
  readonly bytes: ArrayBuffer
  readonly lengths: Int32Array
}

/** Answers the reads that arrive on a port. A read fails if the database does, or if its result is no longer wanted. */
export function serveReads(port: MessagePort, database: ScanReads, isWanted: () => boolean): void {
  const read = async (request: ReadRequest) => {
    const keys = unpack(request.keys).filter((key) => key !== undefined)
    if (request.kind === 'getMany') return pack(await database.getMany(keys))
    const [from, to] = keys
    return from && to ? pack((await database.slice(from, to, request.limit)).flat()) : null
  }
  port.on('message', async (request: ReadRequest) => {
    const answer = isWanted() ? await read(request).catch(() => null) : null
    port.postMessage(answer, answer === null ? [] : [answer.bytes])
  })
}

/** Returns the reads of the thread. Only one may be in flight, and it reads forwards. */
export function readsThrough(port: MessagePort): ScanReads {
  const ask = async (request: ReadRequest) => {
    port.postMessage(request)
    const [answer] = (await once(port, 'message')) as [PackedBuffers | null]
    if (answer === null) throw new Error('the owner of the database has not read the rows')
    return unpack(answer)
  }
  return {
    getMany: (keys) => ask({ kind: 'getMany', keys: pack(keys) }),
    async slice(from, to, limit) {
      const parts = await ask({ kind: 'slice', keys: pack([from, to]), limit })
      const rows: [Buffer, Buffer][] = []
      for (let i = 0; i < parts.length; i += 2) rows.push(parts.slice(i, i + 2) as [Buffer, Buffer])
      return rows
    }
  }
}

function pack(buffers: readonly (Buffer | undefined)[]): PackedBuffers {
  const block = Buffer.allocUnsafeSlow(sumOf(buffers, (buffer) => buffer?.length ?? 0))
  const lengths = new Int32Array(buffers.length)
  let at = 0
  for (const [i, buffer] of buffers.entries()) {
    lengths[i] = buffer?.length ?? -1
    at += buffer?.copy(block, at) ?? 0
  }
  return { bytes: block.buffer, lengths }
}

function unpack({ bytes, lengths }: PackedBuffers): (Buffer | undefined)[] {
  const block = asBuffer(new Uint8Array(bytes))
  let end = 0
  return Array.from(lengths, (length) => {
    if (length < 0) return undefined
    end += length
    return block.subarray(end - length, end)
  })
}
