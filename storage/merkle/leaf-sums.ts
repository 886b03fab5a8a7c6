import { assert } from '../../core/assert.ts'

/** The row count and four 32-bit sums. */
const lanes = 5

const isLittleEndian = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1

export const leafBytes = lanes * 4

/**
 * For each leaf, the number of rows and the lane-wise sum of their digests modulo 2^32. Rows can be added and removed
 * in any order. Addition is safe because the digests are keyed (Bellare and Micciancio, "A new paradigm for
 * collision-free hashing", 1997).
 */
export class LeafSums {
  readonly #lanes: Uint32Array

  constructor(leafCount: number) {
    this.#lanes = new Uint32Array(leafCount * lanes)
  }

  static fromBytes(bytes: Buffer): LeafSums {
    assert(bytes.length % leafBytes === 0, 'the bytes are those of whole leaves')
    const sums = new LeafSums(bytes.length / leafBytes)
    const own = Buffer.from(sums.#lanes.buffer)
    bytes.copy(own)
    if (isLittleEndian) own.swap32()
    return sums
  }

  /** Replaces a row's 16-byte digest. Null means that the row is absent. */
  change(leaf: number, removed: Uint8Array | null, added: Uint8Array | null): void {
    if (removed !== null) this.#add(leaf, removed, -1)
    if (added !== null) this.#add(leaf, added, 1)
  }

  /** Negative if rows were deleted before the leaf was counted. */
  count(leaf: number): number {
    return (this.#lanes[leaf * lanes] ?? 0) | 0
  }

  isEqual(leaf: number, other: LeafSums, otherLeaf: number): boolean {
    for (let i = 0; i < lanes; i++) {
      if (this.#lanes[leaf * lanes + i] !== other.#lanes[otherLeaf * lanes + i]) return false
    }
    return true
  }

  /** Sums each `width` adjacent leaves. */
  addedUp(width: number): LeafSums {
    const sums = new LeafSums(this.#lanes.length / lanes / width)
    const to = sums.#lanes
    let at = 0
    for (let first = 0; first < to.length; first += lanes) {
      for (let leaf = 0; leaf < width; leaf++) {
        for (let lane = first; lane < first + lanes; lane++) {
          to[lane] = (to[lane] ?? 0) + (this.#lanes[at++] ?? 0)
        }
      }
    }
    return sums
  }

  set(leaf: number, other: LeafSums, otherLeaf: number): void {
    for (let i = 0; i < lanes; i++) {
      this.#lanes[leaf * lanes + i] = other.#lanes[otherLeaf * lanes + i] ?? 0
    }
  }

  /** Encodes the leaves [first, end), big-endian. */
  toBytes(first = 0, end = this.#lanes.length / lanes): Buffer {
    const bytes = Buffer.from(this.#lanes.slice(first * lanes, end * lanes).buffer)
    return isLittleEndian ? bytes.swap32() : bytes
  }

  /** Encodes one leaf like `toBytes`, into `target`. */
  write(leaf: number, target: Buffer, offset: number): void {
    for (let i = 0; i < lanes; i++) {
      target.writeUInt32BE(this.#lanes[leaf * lanes + i] ?? 0, offset + 4 * i)
    }
  }

  #add(leaf: number, digest: Uint8Array, sign: 1 | -1): void {
    const at = leaf * lanes
    this.#lanes[at] = (this.#lanes[at] ?? 0) + sign
    for (let i = 0; i < 4; i++) {
      let word = 0
      for (let byte = 4 * i; byte < 4 * i + 4; byte++) word = (word << 8) | (digest[byte] ?? 0)
      this.#lanes[at + 1 + i] = (this.#lanes[at + 1 + i] ?? 0) + sign * word
    }
  }
}
