import type { Socket } from 'node:net'
import { SlicedWriter } from '../../gateway/sliced-writer.ts'
import type { Hold } from '../../process/fair-share.ts'

/** The place of one command's reply in the order of its connection. */
export interface ReplySlot {
  /** The memory of the command. */
  commandBytes: number
  /** The memory of the reply, or of the parts that have arrived. */
  replyBytes: number
  /** The encoded reply, or null while the command runs. */
  reply: Buffer | null
}

interface ReplyQueueOptions {
  readonly socket: Socket
  /** The hold in which the queue books its replies. */
  readonly memory: Hold
  /** The most unread bytes of replies while the node has memory for them. */
  readonly backlogBytesMax: number
  /** How long a client with a full backlog may read nothing before its connection is closed. */
  readonly idleMsMax: number
  /** Called when replies have left the queue or the socket. */
  readonly onProgress: () => void
}

const readerCheckMs = 200
/** The backlog that a connection may have even if the node is short of memory. The limit on connections bounds the total. */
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
  readonly #options: ReplyQueueOptions
  readonly #socket: Socket
  readonly #slots: ReplySlot[] = []
  readonly #writer: SlicedWriter
  #memory: Hold
  /** The memory of the replies that were written to the socket and that the client has not read. */
  #backlogBytes = 0
  /** The node had no room for the latest reply. */
  #isShortOfMemory = false
  #isFlushDue = false
  #isEnding = false
  /** How long the client has read nothing while replies were waiting. */
  #idleMs = 0
  #readerCheck: NodeJS.Timeout | null = null

  constructor(options: ReplyQueueOptions) {
    const { socket, memory } = options
    this.#options = options
    this.#socket = socket
    this.#memory = memory
    this.#writer = new SlicedWriter(socket, (bytes) => {
      this.#idleMs = 0
      this.#memory.noteProgress(bytes)
    })
    socket.once('close', () => {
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

  /** Whether the connection must start no further commands. It counts the backlog, and the replies that wait for earlier ones. */
  get isFull(): boolean {
    return this.#memory.amount > this.#bytesMax
  }

  get #bytesMax(): number {
    return this.#isShortOfMemory ? smallBacklogBytes : this.#options.backlogBytesMax
  }

  /** Moves the booked memory to another hold, after the client has logged in with another access token. */
  moveTo(memory: Hold): void {
    this.#stopWatching()
    memory.resize(this.#memory.amount)
    this.#memory.release()
    this.#memory = memory
  }

  /** Appends a slot for the reply of a new command. */
  add(commandBytes: number): ReplySlot {
    const slot = { commandBytes, replyBytes: 0, reply: null }
    this.commandBytes += commandBytes
    this.#slots.push(slot)
    return slot
  }

  /** Counts more memory for a command, until its reply is written. */
  keep(slot: ReplySlot, commandBytes: number): void {
    slot.commandBytes += commandBytes
    this.commandBytes += commandBytes
  }

  /** Counts the memory of a part of a reply. The part is already in memory, so this cannot fail. */
  grow(slot: ReplySlot, bytes: number): void {
    slot.replyBytes += bytes
    this.#book(bytes)
  }

  /** Fills a slot. The reply is written once all earlier slots are filled too. */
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
    this.#writer.whenFlushed(() => this.#socket.end(onEnded))
  }

  /** Adds to the booked memory, or subtracts from it. Bytes that exist already are booked even beyond the node's limit. */
  #book(bytes: number): void {
    if (this.#socket.destroyed) return
    if (bytes > 0) this.#isShortOfMemory = !this.#memory.tryGrow(bytes)
    if (bytes < 0 || this.#isShortOfMemory) this.#memory.resize(this.#memory.amount + bytes)
  }

  /** Writes the replies at the head of the queue. */
  readonly #flush = (): void => {
    this.#isFlushDue = false
    const parts: Buffer[] = []
    for (let slot = this.first; slot?.reply; slot = this.first) {
      parts.push(slot.reply)
      this.commandBytes -= slot.commandBytes
      this.#slots.shift()
    }
    if (this.#socket.writable) this.#write(parts)
    this.#options.onProgress()
  }

  #write(parts: readonly Buffer[]): void {
    const joined = Buffer.concat(parts)
    const mustWait = this.#backlogBytes > 0
    const bytes = joined.length + (mustWait ? writeOverheadBytes : 0)
    this.#book(bytes - joined.length)
    this.#backlogBytes += bytes
    // A small Buffer is a view of Node's shared pool, which it would keep alive while it waits. So it is copied.
    this.#writer.write([mustWait ? new Uint8Array(joined) : joined], () => {
      this.#backlogBytes -= bytes
      this.#book(-bytes)
      if (this.#backlogBytes === 0) this.#stopWatching()
      this.#options.onProgress()
    })
    if (this.#readerCheck === null && this.#writer.isWaiting) this.#watchReader()
  }

  /** Closes a connection that is backed up or ending if its client reads nothing for `idleMsMax`. */
  #watchReader(): void {
    const { socket, idleMsMax } = this.#options
    this.#idleMs = 0
    this.#memory.waitForClient(() => socket.destroy())
    this.#readerCheck = setInterval(() => {
      this.#idleMs += readerCheckMs
      const dependsOnReader = this.isBackedUp || this.#isEnding
      if (dependsOnReader && this.#idleMs > idleMsMax) socket.destroy()
    }, readerCheckMs)
  }

  #stopWatching(): void {
    if (this.#readerCheck === null) return
    clearInterval(this.#readerCheck)
    this.#readerCheck = null
    this.#memory.stopWaiting()
  }
}
