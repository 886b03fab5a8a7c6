import { create, toBinary } from '@bufbuild/protobuf'
import { ownBytes } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { sortedByKey } from '../../core/order.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import { RegionStatementSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { memoize } from './memoize.ts'
import type { RegionStatement } from './region-chain.ts'
import {
  decodeWatermark,
  encodeWatermark,
  nameOfWatermark,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'

const limits = new Map(RegionStatementSchema.fields.map((field) => [field, 256]))

/** Returns a string that is equal for equal statements, and cheaper than their encoding. */
export const fingerprintOf = memoize(({ gathered, complete }: RegionStatement): string =>
  [gathered, complete]
    .flatMap((vectors) => sortedByKey(vectors))
    .map(([region, vector]) => `${region} ${nameOfWatermark(vector)}`)
    .join()
)

export function encodeStatement({ gathered, complete }: RegionStatement): Buffer {
  const vectors = new Map<string, Buffer>()
  const indexOf = (vector: WatermarkVector) => {
    vectors.set(nameOfWatermark(vector), encodeWatermark(vector))
    return [...vectors.keys()].indexOf(nameOfWatermark(vector))
  }
  const regions = sortedByKey(gathered).map(([name, vector]) => ({
    name,
    gatheredIndex: indexOf(vector),
    completeIndex: indexOf(complete.get(name) ?? noWatermark)
  }))
  const message = create(RegionStatementSchema, { vectors: [...vectors.values()], regions })
  return ownBytes(toBinary(RegionStatementSchema, message))
}

/** `intern` binds a vector to this node's archives. Errors: DecodeError. */
export function decodeStatement(
  content: Uint8Array,
  intern: (vector: WatermarkVector) => WatermarkVector
): RegionStatement {
  const message = decodeMessage(RegionStatementSchema, content, limits)
  const vectors = message.vectors.map((bytes) => intern(decodeWatermark(bytes)))
  const byRegion = (field: 'gatheredIndex' | 'completeIndex') =>
    new Map(
      message.regions.map((region) => {
        const vector = vectors[region[field]]
        checkInput(vector !== undefined, 'a statement refers to a missing vector')
        return [region.name, vector]
      })
    )
  return { gathered: byRegion('gatheredIndex'), complete: byRegion('completeIndex') }
}
