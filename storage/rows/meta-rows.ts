import type { Log } from '../../core/ports.ts'
import { decodeIdentity, type Identity } from '../versions/dot-generator.ts'
import { throwIfTransient } from './damage.ts'
import type { Database } from './database.ts'
import { metaRowKey } from './keys.ts'
import { decodeSealed } from './row-codec.ts'

export interface MetaRowOptions {
  readonly database: Database
  readonly log: Log
}

export const identityKey = metaRowKey('identity')

/** Null if the identity is missing or damaged. */
export function readIdentity(options: MetaRowOptions): Identity | null {
  const content = readMetaRow(options, identityKey)
  if (content === null) return null
  try {
    return decodeIdentity(content)
  } catch (error) {
    options.log.error({ error }, 'the identity of this node is damaged')
    return null
  }
}

/** Null if the row is missing or damaged. Errors: `overloaded` for a transient read error. */
export function readMetaRow(options: MetaRowOptions, key: Buffer): Buffer | null {
  try {
    const bytes = options.database.getSync(key)
    return bytes === undefined ? null : decodeSealed(key, bytes)
  } catch (error) {
    throwIfTransient(error)
    options.log.error(
      { row: key.subarray(1).toString(), error },
      'a row of the node itself is damaged'
    )
    return null
  }
}
