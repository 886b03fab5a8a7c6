import type { KeyView } from '../../../server/data/data-request.ts'
import type { WriteId } from '../checks/key-history.ts'

/** The bucket of all keys in a life. */
export const bucket = 'life'
const largeBytes = 6000

/** Builds a value whose contents and size derive from the write's id. */
export function payloadOf(id: WriteId, large: boolean): Buffer {
  return Buffer.from(`${id}:${'x'.repeat(large ? largeBytes : id % 40)}`)
}

/** Returns the write ids of the values in a response, with -1 for an unknown value. */
export function idsOf(view: KeyView): WriteId[] {
  return view.siblings.map(({ value }) => idOf(value ?? new Uint8Array(0)))
}

export function idOf(value: Uint8Array): WriteId {
  const match = /^(\d+):(x*)$/.exec(Buffer.from(value).toString())
  if (match === null) return -1
  const id = Number(match[1])
  return match[2]?.length === largeBytes || match[2]?.length === id % 40 ? id : -1
}
