import { assert } from '../../core/assert.ts'
import { ByteReader, ByteWriter, ownBytes } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import type { RandomSource } from '../../core/ports.ts'
import type { BallotStore } from '../../storage/rows/ballot-store.ts'

export interface StartCountersOptions {
  readonly selfId: string
  readonly random: RandomSource
  readonly store: Pick<BallotStore, 'writeStart' | 'unsynced'>
  /** A peer knows a start of this node that this disk has not seen. */
  readonly onOldDisk: () => void
}

/** The low bits of a counter are drawn for each process, so that a node recognises the counters that it has issued. */
const tags = 2 ** 20
const startMax = 2 ** 52

/**
 * The latest known start of each node. A node raises its counter whenever it may have forgotten a vote, and nothing from an
 * earlier start counts (rule 12). The counters also reveal an old copy of a disk (rule 11).
 */
export class StartCounters {
  /** Whether this process has a counter of its own. */
  hasStarted = false
  readonly #options: StartCountersOptions
  /** This node's entry changes only once it is synced. Otherwise a crash would make its own disk look old. */
  readonly #known: Map<string, number>
  readonly #tag: number
  /** The latest counter of any earlier process with this id. */
  #earlier: number
  /** The latest counter that this process has issued, or else the stored one. */
  #issued: number
  /** The results of `encode`, until a counter changes. Every message of a round needs one. */
  #encoded = new WeakMap<readonly string[], Buffer>()

  constructor(options: StartCountersOptions, stored: Map<string, number>) {
    this.#options = options
    this.#known = stored
    this.#tag = Math.floor(options.random.fraction() * tags)
    this.#earlier = this.of(options.selfId)
    this.#issued = this.#earlier
  }

  of(node: string): number {
    return this.#known.get(node) ?? 0
  }

  get all(): { readonly node: string; readonly start: number }[] {
    return Array.from(this.#known, ([node, start]) => ({ node, start }))
  }

  /** Issues the next counter of this node, unless one is on its way to the disk. */
  raise(): void {
    const { selfId, store } = this.#options
    this.hasStarted = true
    if (this.#issued > Math.max(this.of(selfId), this.#earlier)) return
    const start = (Math.floor(Math.max(this.#issued, this.#earlier) / tags) + 1) * tags + this.#tag
    assert(start > this.of(selfId), 'a start counter only grows')
    this.#issued = start
    store.writeStart(selfId, start)
    store.unsynced?.then(
      () => this.#know(selfId, start),
      () => {}
    )
  }

  /** Merges a counter from a peer. Errors: DecodeError. */
  learn(node: string, start: number): void {
    const { selfId, store, onOldDisk } = this.#options
    checkInput(Number.isInteger(start) && start <= startMax, 'a start counter is out of range')
    if (node !== selfId) {
      if (start <= this.of(node)) return
      this.#know(node, start)
      store.writeStart(node, start)
    } else if (start > this.#earlier && !(start <= this.#issued && start % tags === this.#tag)) {
      this.#earlier = start
      onOldDisk()
      this.raise()
    }
  }

  /** Returns the `starts` field of a message about a partition with these replicas. */
  encode(replicas: readonly string[]): Buffer {
    return this.#encoded.getOrInsertComputed(replicas, () => {
      const writer = new ByteWriter()
      for (const id of replicas) writer.varint(this.of(id))
      return ownBytes(writer.finish())
    })
  }

  /** Merges the `starts` field of a message, and returns the start that its sender had. Errors: DecodeError. */
  receive(replicas: readonly string[], starts: Uint8Array, sender: string): number {
    const reader = new ByteReader(starts)
    let startOfSender = 0
    for (const id of replicas) {
      const start = reader.varint()
      this.learn(id, start)
      if (id === sender) startOfSender = start
    }
    return startOfSender
  }

  #know(node: string, start: number): void {
    this.#known.set(node, start)
    this.#encoded = new WeakMap()
  }
}
