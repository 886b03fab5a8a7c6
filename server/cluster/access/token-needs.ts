import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import { checkInput } from '../../../core/errors.ts'
import { metadataMembersMax } from '../../../core/limits.ts'
import { isMemberId } from '../../../ring/member.ts'
import type { RecordKind } from '../table/records.ts'

/**
 * Whether a node needs tokens, by its id. The value counts how often that has changed, so an odd number means that it does.
 * Each node writes only its own record, so the nodes of a rolling restart do not overwrite each other.
 */
export const tokenNeedKind: RecordKind<number> = {
  name: 'token-need',
  recordsMax: metadataMembersMax,
  encode: (changes) => new ByteWriter().varint(changes).finish(),
  decode(bytes, id) {
    const changes = new ByteReader(bytes).varint()
    checkInput(isMemberId(id) && changes < 2 ** 32, 'the record of a need for tokens is malformed')
    return changes
  },
  merge: Math.max
}

export function showsNeed(changes: number | undefined): boolean {
  return changes !== undefined && changes % 2 === 1
}
