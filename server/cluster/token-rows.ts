import { fromBinary } from '@bufbuild/protobuf'
import { AccessTokenSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { metaRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import { decodeToken, type TokenRecord, tokenBytes } from './access/token-record.ts'
import { TokenTable } from './access/token-table.ts'

/** One row for each token. An older release rewrites the row of the metadata, but leaves these alone. */
const rowKeyOf = (id: string) => metaRowKey(`access-token/${id}`)
const rowsPerSlice = 256

/** Loads the tokens. Skips damaged rows; gossip fetches those tokens again. */
export async function openTokens(store: Store): Promise<TokenTable> {
  const stored: TokenRecord[] = []
  const to = rowKeyOf('~')
  for (let from: Buffer | null = rowKeyOf(''); from !== null; ) {
    const { rows, next } = await store.scanReadableSystemRows({ from, to }, rowsPerSlice)
    for (const { content } of rows) {
      if (content !== null) stored.push(decodeToken(fromBinary(AccessTokenSchema, content)))
    }
    from = next
  }
  return new TokenTable(stored, async (changes) => store.changeSystemRows([...changes].map(rowOf)))
}

function rowOf([id, token]: [string, TokenRecord | null]): SystemRowChange {
  const key = rowKeyOf(id)
  return token === null ? { type: 'del', key } : { type: 'put', key, content: tokenBytes(token) }
}
