import { createBLAKE3, createXXHash3, type IHasher } from 'hash-wasm'

/** Hashes the concatenation of `parts`. */
export type Hasher = (...parts: readonly Uint8Array[]) => Uint8Array

/** The size of digests that nodes store and compare. */
export const digestBytes = 16
export const checksumBytes = 8

function hasherOf(state: IHasher): Hasher {
  return (...parts) => {
    state.init()
    for (const part of parts) state.update(part)
    return state.digest('binary')
  }
}

/** Creates a BLAKE3 hasher with a digest of `bytes` bytes and an optional key of 32 bytes. */
export async function createHasher(bytes: number, key?: Uint8Array): Promise<Hasher> {
  return hasherOf(await createBLAKE3(bytes * 8, key))
}

export const hash64 = await createHasher(8)
export const hash128 = await createHasher(digestBytes)

/** XXH3: four times as fast as BLAKE3. It detects accidents, not forgery. */
export const checksum64 = hasherOf(await createXXHash3())
