import type { Socket } from 'node:net'
import { messageOf } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import { overloaded } from '../../gateway/admission-ticket.ts'
import type { ConnectionSlot } from '../../gateway/connection-slot.ts'
import type { Hold } from '../../process/fair-share.ts'
import { errorReplyOf } from '../error-replies.ts'
import { dispatch } from '../handlers/dispatch.ts'
import { CommandCall, encodeHandlerReply, type HandlerReply } from '../handlers/handler.ts'
import { error } from '../reply.ts'
import { type RedisServer, Session } from '../session.ts'
import { KeyQueues } from './key-queues.ts'
import { ReplyQueue, type ReplySlot } from './reply-queue.ts'
import { bytesOfWords, type ParsedCommand, RequestParser } from './request-parser.ts'

/** How far a connection reads ahead of its replies. This also bounds its work in one tick. */
const windowCommands = 512
const windowBytes = mebi
/** The connection limit bounds this much input, and this many unfinished keys. */
const uncountedBytes = 8 * 1024
const uncountedKeys = 16
/** How long a closed connection discards input. Unread input would reset it, and the client could lose its last replies. */
const lingerMs = 500

/** One client's socket. It reads commands as far as the window and the memory allow, and starts them in order. */
export class RedisConnection {
  readonly session: Session
  readonly #socket: Socket
  readonly #place: ConnectionSlot
  readonly #parser: RequestParser
  readonly #replies: ReplyQueue
  readonly #keys: KeyQueues
  /** The unparsed bytes, the commands without a reply, and the open transaction. */
  #input: Hold
  #waitsFor: 'client' | 'node' | 'memory' = 'node'
  /** A command that runs alone. `start` is null once it runs. */
  #alone: { readonly slot: ReplySlot; start: (() => void) | null } | null = null

  constructor(server: RedisServer, socket: Socket, place: ConnectionSlot, id: number) {
    this.session = new Session(server, socket, id)
    this.#socket = socket
    this.#place = place
    this.#parser = new RequestParser(server.limits)
    const { memory } = this.session
    this.#replies = new ReplyQueue(this.session, this.#advance)
    this.#keys = new KeyQueues(this.session, this.#replies)
    this.#input = memory.part()
    place.assignTo(memory.party)
    socket.on('error', () => {}).once('close', () => this.#input.release())
    socket.on('end', this.#advance).on('data', (chunk: Buffer) => {
      if (this.session.isClosing) return
      this.#parser.push(chunk)
      this.#input.noteProgress(chunk.length)
      this.#advance()
    })
  }

  /** Answers the commands that have started, and then closes the connection. Later commands have no effect. */
  drain(): void {
    this.session.isClosing = true
    this.#advance()
  }

  readonly #advance = () => {
    const socket = this.#socket
    if (!socket.writable) return
    this.#advanceAlone()
    this.#keys.wake()
    const needsInput = this.#startCommands()
    if (needsInput && socket.readableEnded) this.session.isClosing = true
    if (this.#replies.length > 0 && !this.#replies.isBackedUp) this.#place.waitForNode()
    else this.#place.waitForClient()
    const hasMemory = this.#countInput()
    if ((needsInput && hasMemory) || this.session.isClosing) socket.resume()
    else socket.pause()
    if (this.session.isClosing && this.#replies.length === 0)
      this.#replies.end(() => setTimeout(() => socket.destroy(), lingerMs).unref())
  }

  #advanceAlone(): void {
    const alone = this.#alone
    if (alone === null) return
    const { slot, start } = alone
    if (slot.reply !== null) this.#alone = null
    else if (slot === this.#replies.first) {
      alone.start = null
      start?.()
    }
  }

  /** Returns true if it has run out of input, and false if further commands must wait. */
  #startCommands(): boolean {
    const replies = this.#replies
    while (this.#alone === null && !this.session.isClosing && !replies.isFull) {
      if (
        Math.max(replies.length, this.#keys.length) >= windowCommands ||
        replies.commandBytes >= windowBytes
      )
        break
      try {
        const command = this.#parser.next(this.session.hasAuthenticated)
        if (command === null) return true
        this.#start(command)
      } catch (thrown) {
        this.session.isClosing = true
        this.#answer(replies.add(0), error(`ERR Protocol error: ${messageOf(thrown)}`))
      }
    }
    return false
  }

  #start(command: ParsedCommand): void {
    const slot = this.#replies.add(command === 'tooLarge' ? 0 : bytesOfWords(command))
    const { gateway, node } = this.session.server
    const keys = gateway.pipelinedKeys.hold(this.#input.party)
    const call = new CommandCall(this.session, {
      reserveKeys: (count) => {
        if (this.#keys.length + count <= uncountedKeys || keys.tryGrow(count)) return null
        return async () => {
          if (!(await keys.reserve(count, node.config.http.requestTimeoutMs / 2)))
            throw overloaded('too many keys of Redis commands are in progress')
        }
      },
      run: (work) => this.#keys.run(work, slot),
      keep: (bytes) => this.#replies.keep(slot, bytes),
      alone: () =>
        new Promise((start) => {
          this.#alone = { slot, start }
          this.#advanceAlone()
        })
    })
    const finish = (reply: HandlerReply) => {
      keys.release()
      this.#answer(slot, reply)
    }
    const fail = (thrown: unknown) => finish(errorReplyOf(this.session, thrown))
    try {
      const answer = dispatch(call, command)
      if (answer instanceof Promise) answer.then(finish, fail)
      else finish(answer)
    } catch (thrown) {
      fail(thrown)
    }
  }

  #answer(slot: ReplySlot, answer: HandlerReply): void {
    const { memory, protocol } = this.session
    if (memory !== this.#input.root) {
      // The client has authenticated as another party.
      this.#input.release()
      this.#input = memory.part()
      this.#waitsFor = 'node'
      this.#replies.moveTo(memory.part())
      this.#place.assignTo(memory.party)
    }
    this.#replies.answer(slot, encodeHandlerReply(answer, protocol))
  }

  /** Books the memory of the input. Returns whether the connection may read more. */
  #countInput(): boolean {
    if (this.#waitsFor === 'memory' || this.#socket.destroyed) return false
    const input = this.#input
    const held =
      this.#parser.heldBytes + this.#replies.commandBytes + (this.session.transaction?.bytes ?? 0)
    const bytes = Math.max(0, held - uncountedBytes)
    const message = this.session.server.gateway.memory.message(bytes, input.amount)
    if (bytes <= input.amount) input.resize(bytes)
    else if (!input.tryReserve(bytes - input.amount, message)) {
      void this.#waitForMemory(bytes)
      return false
    }
    // Replies to a trickle of commands must not keep a large transaction in memory.
    const waitsFor =
      this.#replies.length === 0 || this.session.transaction !== null ? 'client' : 'node'
    if (waitsFor === 'node') input.stopWaiting()
    else if (this.#waitsFor === 'node') input.waitForClient(() => this.#socket.destroy())
    this.#waitsFor = waitsFor
    return true
  }

  async #waitForMemory(bytes: number): Promise<void> {
    const { gateway, node } = this.session.server
    const input = this.#input
    const waitMs = node.config.http.requestTimeoutMs / 2
    this.#waitsFor = 'memory'
    const hasRoom = await gateway.waitForMemory(input, bytes, bytes, waitMs)
    if (input !== this.#input) return
    if (hasRoom) this.#waitsFor = 'node'
    else if (this.#replies.length === 0) this.#socket.destroy()
    else {
      this.session.isClosing = true
      input.waitForClient(() => this.#socket.destroy())
    }
    this.#advance()
  }
}
