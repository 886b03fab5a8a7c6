/** The writes that a client can ask for, before a coordinator has turned them into versions. */

import { sumOf } from '../../core/lists.ts'
import { bytesOfPatch, type PatchGroup } from '../documents/patch.ts'
import { isLater } from './merge.ts'
import type { WriteStamp } from './stamp.ts'
import {
  type ConflictMode,
  contextOf,
  latestTimeOf,
  type Meta,
  type Version,
  type Versions
} from './version.ts'
import { covers, emptyVector, type VersionVector } from './version-vector.ts'

export type Write = PutWrite | DeleteWrite | PatchWrite | StampedWrite

/** A write whose versions follow from the request alone, so that a replica can stamp it. */
export type PlainWrite = PutWrite | DeleteWrite

/** The versions that the client had seen when it made the write. */
export interface WriteContext {
  readonly context: VersionVector
  /** The latest timestamp among those versions. */
  readonly contextTimeMs: number
  /**
   * - `whole`: `context` names all of those versions.
   * - `heads`: it names only the latest ones, so the row must know them. See `CausalContext`.
   * - `fetched heads`: the row has just merged the heads, or they have been collected. It holds nothing that they superseded.
   */
  readonly contextExtent: 'whole' | 'heads' | 'fetched heads'
}

export interface PutWrite extends WriteContext, Content {
  readonly kind: 'put'
  readonly expiry: Expiry
  /** Further values. A replica stores all of them together with `value`, or none. */
  readonly siblings: readonly Sibling[]
  /** The write also supersedes the versions that the coordinator holds and the client has not seen. */
  readonly coversAllHeld: boolean
}

export interface DeleteWrite extends WriteContext {
  readonly kind: 'delete'
  /** As in `PutWrite`. It is set for a delete without a context. */
  readonly coversAllHeld: boolean
}

/** Changes a document. The coordinator computes the new value, and its row must know the heads in the context. */
export interface PatchWrite extends WriteContext {
  readonly kind: 'patch'
  readonly group: PatchGroup
  /** The patches delete the document, so a nearly full disk accepts them. */
  readonly deletesDocument: boolean
}

/** A write whose dots, causal context and times a replica has fixed. Every coordinator stores the same versions for it. */
export interface StampedWrite {
  readonly kind: 'stamped'
  readonly stamp: WriteStamp
  readonly write: PlainWrite
}

export interface Content {
  readonly value: Uint8Array
  readonly contentType: string
  readonly meta: Meta
}

/** One of several values that a single write stores side by side. */
export interface Sibling extends Content {
  /** The time of expiry, or 0 for never, as in a version. */
  readonly expiresAtMs: number
}

/** When a value expires. A time to live counts from the moment at which the coordinator creates the version. */
export type Expiry =
  | { readonly kind: 'never' }
  | { readonly kind: 'after'; readonly ttlMs: number }
  | { readonly kind: 'at'; readonly atMs: number }

const noExpiry: Expiry = { kind: 'never' }

/** Returns the expiry for a time to live, where 0 means never. */
export function expiryAfter(ttlMs: number): Expiry {
  return ttlMs === 0 ? noExpiry : { kind: 'after', ttlMs }
}

/** Returns the expiry for a point in time, where 0 means never. */
export function expiryAt(atMs: number): Expiry {
  return atMs === 0 ? noExpiry : { kind: 'at', atMs }
}

/** Returns the write as the client made it. */
export function withoutStamp(write: Write): PlainWrite | PatchWrite {
  return write.kind === 'stamped' ? write.write : write
}

/** Gives the write the full causal context of `versions`, which may be too large for a header. */
export function superseding<T extends PlainWrite | PatchWrite>(write: T, versions: Versions): T {
  if (versions.length === 0) return write
  return { ...write, context: contextOf(versions), contextTimeMs: latestTimeOf(versions) }
}

/** Returns the write as a blind one. Its timestamp still follows the versions that its client has seen. */
export function withoutContext(write: PlainWrite): PlainWrite {
  return { ...write, context: emptyVector, contextExtent: 'whole' }
}

/** Returns the bytes of the values or patches in a write. */
export function bytesOfWrite(write: Write): number {
  switch (write.kind) {
    case 'put':
      return bytesOfValues(write)
    case 'delete':
      return 0
    case 'patch':
      return sumOf(write.group.patches, bytesOfPatch)
    case 'stamped':
      return bytesOfWrite(write.write)
  }
}

/** Returns the bytes of a value and its further siblings. */
export function bytesOfValues({ value, siblings }: Pick<PutWrite, 'value' | 'siblings'>): number {
  return siblings.reduce((sum, sibling) => sum + sibling.value.length, value.length)
}

/** Whether a version of the row may remain beside a write, or serve it as a basis. The write needs the values of no others. */
export function mayRemain(write: Write, mode: ConflictMode, held: Version): boolean {
  if (write.kind === 'patch') return true
  if (write.kind !== 'stamped')
    return mode === 'siblings' && !write.coversAllHeld && !covers(write.context, held.dot)
  const supersedes = (added: WriteStamp['versions'][number]) =>
    mode === 'lww' ? isLater(added, held) : covers(added.causalContext, held.dot)
  return !write.stamp.versions.some(supersedes)
}
