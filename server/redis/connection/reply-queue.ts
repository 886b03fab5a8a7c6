import { SlicedWriter } from '../../gateway/sliced-writer.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { Session } from '../session.ts'

/** The place of one command's reply in the order of its connection. */
export interface ReplySlot {
  /** The memory of the command. */
  commandBytes: number
  /** The memory of the reply, or of the parts that have arrived. */
  replyBytes: number
  reply: Buffer | null
}

const readerCheckMs = 200
/** A connection may always have this backlog. The connection limit bounds it. */
const smallBacklogBytes = 16 * 1024
/** The memory that the writer needs for each write that waits. */
const writeOverheadBytes = 256

/**
 * Sends the replies of a connection in the order of its commands, and counts them until the client has read them. Many
 * clients send a whole pipeline before they read, so a backlog is allowed while the node has memory for it.
 */
export class ReplyQueue {
  /** The memory of the commands that have no reply on the socket yet. */
  commandBytes = 0
  readonly #session: Session
  readonly #onProgress: () => void
  readonly #slots: ReplySlot[] = []
  readonly #writer: SlicedWriter
  #memory: Hold
  #backlogBytes = 0
  #isShortOfMemory = false
  #isFlushDue = false
  #isEnding = false
  /** How long the client has read nothing while replies were waiting. */
  #idleMs = 0
  #readerCheck: NodeJS.Timeout | null = null

  /** `onProgress` is called when replies have left the queue or the socket. */
  constructor(session: Session, onProgress: () => void) {
    this.#session = session
    this.#onProgress = onProgress
    this.#memory = session.memory.part()
    this.#writer = new SlicedWriter(session.socket, (bytes) => {
      this.#idleMs = 0
      this.#memory.noteProgress(bytes)
    })
    session.socket.once('close', () => {
      this.#stopWatching()
      this.#memory.release()
    })
  }

  get length(): number {
    return this.#slots.length
  }

  get first(): ReplySlot | undefined {
    return this.#slots[0]
  }

  /** Whether the client must read before more of its commands may run. */
  get isBackedUp(): boolean {
    return this.#backlogBytes > this.#bytesMax
  }

  /** Like `isBackedUp`, but it also counts the replies that wait for earlier ones. */
  get isFull(): boolean {
    return this.#memory.amount > this.#bytesMax
  }

  get #bytesMax(): number {
    return this.#isShortOfMemory
      ? smallBacklogBytes
      : this.#session.server.gateway.memory.rules.limit
  }

  /** Books the replies to another party. */
  moveTo(memory: Hold): void {
    this.#stopWatching()
    memory.resize(this.#memory.amount)
    this.#memory.release()
    this.#memory = memory
  }

  add(commandBytes: number): ReplySlot {
    const slot = { commandBytes, replyBytes: 0, reply: null }
    this.commandBytes += commandBytes
    this.#slots.push(slot)
    return slot
  }

  keep(slot: ReplySlot, commandBytes: number): void {
    slot.commandBytes += commandBytes
    this.commandBytes += commandBytes
  }

  /** Counts a part of a reply. It exists already, so it cannot be refused. */
  grow(slot: ReplySlot, bytes: number): void {
    slot.replyBytes += bytes
    this.#book(bytes)
  }

  answer(slot: ReplySlot, reply: Buffer): void {
    slot.reply = reply
    this.grow(slot, reply.length - slot.replyBytes)
    if (this.#isFlushDue || slot !== this.first) return
    this.#isFlushDue = true
    setImmediate(this.#flush)
  }

  /** Ends the socket after the backlog has been written, and then calls `onEnded`. A second call does nothing. */
  end(onEnded: () => void): void {
    if (this.#isEnding) return
    this.#isEnding = true
    this.#writer.whenFlushed(() => this.#session.socket.end(onEnded))
  }

  #book(bytes: number): void {
    if (this.#session.socket.destroyed) return
    if (bytes > 0) this.#isShortOfMemory = !this.#memory.tryGrow(bytes)
    if (bytes < 0 || this.#isShortOfMemory) this.#memory.resize(this.#memory.amount + bytes)
  }

  readonly #flush = () => {
    this.#isFlushDue = false
    const parts: Buffer[] = []
    for (let slot = this.first; slot?.reply; slot = this.first) {
      parts.push(slot.reply)
      this.commandBytes -= slot.commandBytes
      this.#slots.shift()
    }
    if (this.#session.socket.writable) this.#write(parts)
    this.#onProgress()
  }

  #write(parts: readonly Buffer[]): void {
    const joined = Buffer.concat(parts)
    const mustWait = this.#backlogBytes > 0
    const bytes = joined.length + (mustWait ? writeOverheadBytes : 0)
    this.#book(bytes - joined.length)
    this.#backlogBytes += bytes
    // A small buffer that waits would keep its whole pool alive.
    this.#writer.write([mustWait ? new Uint8Array(joined) : joined], () => {
      this.#backlogBytes -= bytes
      this.#book(-bytes)
      if (this.#backlogBytes === 0) this.#stopWatching()
      this.#onProgress()
    })
    if (this.#readerCheck === null && this.#writer.isWaiting) this.#watchReader()
  }

  /** Closes a connection with a full backlog if its client reads nothing for the request timeout. */
  #watchReader(): void {
    const { socket, server } = this.#session
    this.#idleMs = 0
    this.#memory.waitForClient(() => socket.destroy())
    this.#readerCheck = setInterval(() => {
      this.#idleMs += readerCheckMs
      if (
        this.#idleMs > server.node.config.http.requestTimeoutMs &&
        (this.isBackedUp || this.#isEnding)
      )
        socket.destroy()
    }, readerCheckMs)
  }

  #stopWatching(): void {
    if (this.#readerCheck === null) return
    clearInterval(this.#readerCheck)
    this.#readerCheck = null
    this.#memory.stopWaiting()
  }
}
