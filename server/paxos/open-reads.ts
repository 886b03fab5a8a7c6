/** A replica that has left a read unanswered for this long is out of reach (rule 2). */
export const reachMs = 1000

/** The reads of this node's rounds that wait for each peer. They show a frozen peer to all rounds, so it delays them only once. */
export class OpenReads {
  /** By peer, with the oldest read first. */
  readonly #reads = new Map<string, Set<{ readonly sentMs: number }>>()

  /** Returns the function that closes the read. */
  open(peer: string, sentMs: number): () => void {
    const reads = this.#reads.get(peer) ?? new Set()
    const read = { sentMs }
    this.#reads.set(peer, reads.add(read))
    return () => reads.delete(read)
  }

  isOverdue(peer: string, nowMs: number): boolean {
    const [oldest] = this.#reads.get(peer) ?? []
    return oldest !== undefined && nowMs >= oldest.sentMs + reachMs
  }
}
