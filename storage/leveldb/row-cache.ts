import { hashOfRowKey } from '../rows/keys.ts'

const headBytes = 8
const alignment = 8
const ways = 4
/** A larger row would evict dozens of others. */
const entryBytesMax = 16 * 1024
/** Gives the index more slots than rows, so that collisions are rare. */
const bytesPerSlot = 128
const free = 0
/** Room for a row to grow in place: three version vector entries and the local actor. */
const growthBytes = 72
/** The reference bit. It is free in the length, which is aligned. */
const inUse = 1
/** One insertion gives at most this many entries a second chance. */
const movesMax = 32

/**
 * Caches rows in one ring buffer outside the JavaScript heap, so that its bound in bytes is exact. In `lru-cache`, a small
 * row takes two to three times the memory (see docs/internals/storage.md). Eviction is second-chance (Corbató, "A paging
 * experiment with the Multics system", 1968).
 *
 *   entry: its length 4, with `inUse` | length of the key 2 | length of the row's bytes 2 | key | bytes
 *          | room to grow, up to a multiple of 8
 *
 * The index is four-way set-associative by ring position. An entry without a slot counts as evicted.
 */
export class RowCache {
  readonly #ring: Buffer
  /** Offsets of entries in units of the alignment. */
  readonly #slots: Uint32Array
  readonly #sets: number
  /** Where the next entry goes. */
  #head = alignment
  /** The entries of the previous round lie between these two, ahead of the head. */
  #oldest = alignment
  #oldestEnd = alignment

  constructor(capacityBytes: number) {
    // Untouched pages use no physical memory.
    this.#ring = Buffer.allocUnsafeSlow(capacityBytes)
    this.#sets = Math.max(1, Math.ceil(capacityBytes / (bytesPerSlot * ways)))
    this.#slots = new Uint32Array(this.#sets * ways)
  }

  /** Returns a copy of the row. */
  get(rowKey: Buffer): Buffer | undefined {
    const slot = this.#slotOf(rowKey)
    if (slot < 0) return undefined
    const at = this.#entryAt(slot)
    this.#ring[at] = (this.#ring[at] ?? 0) | inUse
    const start = at + headBytes + this.#ring.readUInt16LE(at + 4)
    return Buffer.from(this.#ring.subarray(start, start + this.#ring.readUInt16LE(at + 6)))
  }

  /** Like `set`, but evicts nothing for a row that is not cached yet. */
  setIfRoom(rowKey: Buffer, bytes: Buffer): void {
    const end = this.#head + roomFor(rowKey, bytes)
    const hasRoom = this.#oldestEnd === alignment && end <= this.#ring.length
    if (hasRoom || this.#slotOf(rowKey) >= 0) this.set(rowKey, bytes)
  }

  set(rowKey: Buffer, bytes: Buffer): void {
    const known = this.#slotOf(rowKey)
    if (known >= 0) {
      const at = this.#entryAt(known)
      const needed = headBytes + rowKey.length + bytes.length
      if (needed <= this.#lengthAt(at)) return this.#writeBytes(at, rowKey.length, bytes)
      this.#slots[known] = free
    }
    const length = roomFor(rowKey, bytes)
    if (length > Math.min(entryBytesMax, this.#ring.length - alignment)) return
    const at = this.#makeRoom(length)
    this.#ring.writeUInt32LE(length, at)
    this.#ring.writeUInt16LE(rowKey.length, at + 4)
    rowKey.copy(this.#ring, at + headBytes)
    this.#writeBytes(at, rowKey.length, bytes)
    this.#slots[this.#freeSlot(rowKey)] = at / alignment
  }

  delete(rowKey: Buffer): void {
    const slot = this.#slotOf(rowKey)
    if (slot >= 0) this.#slots[slot] = free
  }

  clear(): void {
    this.#slots.fill(free)
    this.#head = alignment
    this.#oldest = alignment
    this.#oldestEnd = alignment
  }

  #entryAt(slot: number): number {
    return (this.#slots[slot] ?? free) * alignment
  }

  #writeBytes(at: number, keyLength: number, bytes: Buffer): void {
    this.#ring.writeUInt16LE(bytes.length, at + 6)
    bytes.copy(this.#ring, at + headBytes + keyLength)
  }

  /** Returns -1 if the row is not cached. */
  #slotOf(rowKey: Buffer): number {
    const first = this.#firstSlot(rowKey, 0)
    for (let slot = first; slot < first + ways; slot++) {
      const at = this.#entryAt(slot)
      if (at !== free && this.#isOf(at, rowKey)) return slot
    }
    return -1
  }

  #freeSlot(rowKey: Buffer): number {
    const first = this.#firstSlot(rowKey, 0)
    const slot = this.#slotWith(first, free)
    return slot >= 0 ? slot : first + (Math.floor(hashOfRowKey(rowKey) / this.#sets) % ways)
  }

  #isOf(at: number, rowKey: Buffer): boolean {
    const { length } = rowKey
    if (this.#ring.readUInt16LE(at + 4) !== length) return false
    const start = at + headBytes
    for (let i = 0; i < length; i++) if (this.#ring[start + i] !== rowKey[i]) return false
    return true
  }

  #firstSlot(bytes: Buffer, start: number): number {
    return (hashOfRowKey(bytes, start) % this.#sets) * ways
  }

  #lengthAt(at: number): number {
    return this.#ring.readUInt32LE(at) & ~inUse
  }

  #makeRoom(length: number): number {
    let moves = 0
    for (;;) {
      if (this.#head + length > this.#ring.length) this.#beginRound()
      if (this.#oldest >= Math.min(this.#head + length, this.#oldestEnd)) break
      if (this.#passOldest(moves < movesMax)) moves++
    }
    const at = this.#head
    this.#head += length
    return at
  }

  #beginRound(): void {
    while (this.#oldest < this.#oldestEnd) this.#passOldest(false)
    this.#oldest = alignment
    this.#oldestEnd = this.#head
    this.#head = alignment
  }

  /** Evicts the oldest entry or gives it a second chance. Returns whether it was kept. */
  #passOldest(mayMove: boolean): boolean {
    const at = this.#oldest
    const isInUse = ((this.#ring[at] ?? 0) & inUse) !== 0
    const length = this.#lengthAt(at)
    this.#oldest += length
    const slot = this.#slotWith(this.#firstSlot(this.#ring, at + headBytes), at)
    if (slot < 0) return false
    if (!isInUse || !mayMove) {
      this.#slots[slot] = free
      return false
    }
    // The head never passes the oldest entry, so the entry fits.
    this.#ring.copyWithin(this.#head, at, at + length)
    this.#ring.writeUInt32LE(length, this.#head)
    this.#slots[slot] = this.#head / alignment
    this.#head += length
    return true
  }

  /** Returns the slot that refers to an entry, in the set that begins at `first`, or -1. */
  #slotWith(first: number, at: number): number {
    for (let slot = first; slot < first + ways; slot++) {
      if (this.#entryAt(slot) === at) return slot
    }
    return -1
  }
}

function roomFor(rowKey: Buffer, bytes: Buffer): number {
  const length = headBytes + rowKey.length + bytes.length + growthBytes
  return Math.ceil(length / alignment) * alignment
}
