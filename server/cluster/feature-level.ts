import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { latestFeatureLevel } from '../../core/feature-level.ts'
import type { Config } from '../config/schema.ts'
import type { RecordKind } from './table/records.ts'

/** The one record that holds the cluster's level. Its key is empty, and a cluster at level 1 has none. */
export const featureLevelKind: RecordKind<number> = {
  name: 'feature-level',
  recordsMax: 1,
  encode: (level) => new ByteWriter().varint(level).finish(),
  decode(bytes, key) {
    const level = new ByteReader(bytes).varint()
    if (key === '' && level > 1 && level < 2 ** 32) return level
    throw new DecodeError('the record of the feature level is malformed')
  },
  merge: Math.max
}

/** The highest level that a node with these settings follows. */
export function featureLevelMaxOf({ cluster }: Config): number {
  return Math.min(latestFeatureLevel, cluster.maxFeatureLevel ?? Infinity)
}
