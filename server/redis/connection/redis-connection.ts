import type { Socket } from 'node:net'
import { messageOf } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import { overloaded } from '../../gateway/admission-ticket.ts'
import type { ConnectionSlot } from '../../gateway/connection-slot.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import type { FairShare, Hold } from '../../process/fair-share.ts'
import { dispatch } from '../handlers/dispatch.ts'
import { CommandCall, type HandlerReply, type Preparation } from '../handlers/handler.ts'
import { EncodedReply, error } from '../reply.ts'
import type { CommandServices } from '../services.ts'
import type { Session } from '../session.ts'
import { InputMemory } from './input-memory.ts'
import { KeyQueues } from './key-queues.ts'
import { ReplyQueue, type ReplySlot } from './reply-queue.ts'
import { bytesOfWords, type ParsedCommand, RequestParser } from './request-parser.ts'

interface RedisConnectionOptions {
  readonly session: Session
  /** The connection's place within the limit of connections. */
  readonly place: ConnectionSlot
  readonly gateway: Pick<Gateway, 'memory' | 'pipelinedKeys' | 'waitForMemory'>
  readonly services: CommandServices
}

/** A command that waits for the replies of all earlier commands, and holds back the later ones. */
interface LoneCommand {
  readonly slot: ReplySlot
  readonly start: () => void
  hasStarted: boolean
}

/** How far a connection reads ahead of its replies. This also bounds its work in one tick. */
const windowCommands = 512
const windowBytes = mebi
/** A connection may have this many unfinished keys without booking them. The connection limit bounds the total. */
const uncountedKeys = 16
/**
 * How long a connection discards input after its last reply. Closing a socket with unread input resets it, and the
 * client could then lose its last replies.
 */
const lingerMs = 500

/** Serves the socket of one client. It reads commands as far as the window and the memory allow, and starts them in order. */
export class RedisConnection {
  readonly #session: Session
  readonly #socket: Socket
  readonly #place: ConnectionSlot
  readonly #services: CommandServices
  readonly #pipelinedKeys: FairShare
  readonly #parser: RequestParser
  readonly #replies: ReplyQueue
  readonly #keys: KeyQueues
  readonly #input: InputMemory
  #loneCommand: LoneCommand | null = null

  constructor({ session, place, gateway, services }: RedisConnectionOptions) {
    const { socket } = session
    const { limits, databases, environment } = services
    this.#session = session
    this.#socket = socket
    this.#place = place
    this.#services = services
    this.#pipelinedKeys = gateway.pipelinedKeys
    this.#parser = new RequestParser(limits)
    this.#replies = new ReplyQueue({
      socket,
      memory: session.memory.part(),
      backlogBytesMax: gateway.memory.rules.limit,
      idleMsMax: environment.config.http.requestTimeoutMs,
      onProgress: () => {
        session.noteProgress()
        this.#advance()
      }
    })
    this.#keys = new KeyQueues({
      session,
      replies: this.#replies,
      databases,
      limits,
      clientMemory: gateway.memory
    })
    this.#input = new InputMemory(session.memory.part(), {
      gateway,
      waitMs: limits.memoryWaitMs,
      onEvicted: () => socket.destroy(),
      onRoom: this.#advance,
      onNoRoom: () => this.#closeForLackOfMemory()
    })
    place.assignTo(session.memory.party)
    socket.on('error', () => {})
    socket.once('close', () => this.#input.hold.release())
    socket.on('end', this.#advance)
    socket.on('data', (chunk: Buffer) => this.#receive(chunk))
  }

  /** Answers the commands that have started, and then closes the connection. Later commands have no effect. */
  drain(): void {
    this.#session.isClosing = true
    this.#advance()
  }

  #receive(chunk: Buffer): void {
    if (this.#replies.length === 0) this.#session.noteProgress()
    if (this.#session.isClosing) return
    this.#parser.push(chunk)
    this.#input.hold.noteProgress(chunk.length)
    this.#advance()
  }

  /** Takes every step that is now possible: it starts commands, pauses or resumes the socket, and ends the connection. */
  readonly #advance = (): void => {
    const socket = this.#socket
    const session = this.#session
    if (!socket.writable) return
    this.#advanceLoneCommand()
    this.#keys.wake()
    const needsInput = this.#startCommands() === 'needsInput'
    if (needsInput && socket.readableEnded) session.isClosing = true
    if (this.#replies.length > 0 && !this.#replies.isBackedUp) this.#place.waitForNode()
    else this.#place.waitForClient()
    const hasMemory = this.#bookInput()
    if ((needsInput && hasMemory) || session.isClosing) socket.resume()
    else socket.pause()
    if (session.isClosing && this.#replies.length === 0)
      this.#replies.end(() => setTimeout(() => socket.destroy(), lingerMs).unref())
  }

  #advanceLoneCommand(): void {
    const command = this.#loneCommand
    if (command === null) return
    if (command.slot.reply !== null) this.#loneCommand = null
    else if (command.slot === this.#replies.first && !command.hasStarted) {
      command.hasStarted = true
      command.start()
    }
  }

  /** Starts the commands that have arrived, and returns why it has stopped. */
  #startCommands(): 'needsInput' | 'mustWait' {
    const session = this.#session
    while (this.#mayStartCommand) {
      try {
        const command = this.#parser.next(session.hasAuthenticated ? 'authenticated' : 'stranger')
        if (command === null) return 'needsInput'
        this.#start(command)
      } catch (thrown) {
        session.isClosing = true
        this.#answer(this.#replies.add(0), error(`ERR Protocol error: ${messageOf(thrown)}`))
      }
    }
    return 'mustWait'
  }

  get #mayStartCommand(): boolean {
    const replies = this.#replies
    if (this.#loneCommand !== null || this.#session.isClosing || replies.isFull) return false
    const unfinished = Math.max(replies.length, this.#keys.length)
    return unfinished < windowCommands && replies.commandBytes < windowBytes
  }

  #start(command: ParsedCommand): void {
    const slot = this.#replies.add(command === 'tooLarge' ? 0 : bytesOfWords(command))
    const keys = this.#pipelinedKeys.hold(this.#input.hold.party)
    const call = new CommandCall(this.#session, this.#services, {
      isTransaction: false,
      reserveKeys: (count) => this.#reserveKeys(keys, count),
      run: (work) => this.#keys.run(work, slot),
      keep: (bytes) => this.#replies.keep(slot, bytes),
      alone: () => this.#waitUntilAlone(slot)
    })
    const finish = (reply: HandlerReply) => {
      keys.release()
      const words = command === 'tooLarge' ? [] : command
      this.#services.noteRefusal({ client: this.#session.address, words, reply })
      this.#answer(slot, reply)
    }
    const fail = (thrown: unknown) => finish(this.#services.reportFailure(thrown))
    try {
      const answer = dispatch(call, command)
      if (answer instanceof Promise) answer.then(finish, fail)
      else finish(answer)
    } catch (thrown) {
      fail(thrown)
    }
  }

  #reserveKeys(keys: Hold, count: number): Preparation | null {
    if (this.#keys.length + count <= uncountedKeys || keys.tryGrow(count)) return null
    const { memoryWaitMs } = this.#services.limits
    return async () => {
      if (!(await keys.reserve(count, memoryWaitMs)))
        throw overloaded('too many keys of Redis commands are in progress')
    }
  }

  #waitUntilAlone(slot: ReplySlot): Promise<void> {
    return new Promise((start) => {
      this.#loneCommand = { slot, start, hasStarted: false }
      this.#advanceLoneCommand()
    })
  }

  #answer(slot: ReplySlot, answer: HandlerReply): void {
    const { memory, protocol } = this.#session
    if (memory !== this.#input.hold.root) {
      // The client has authenticated as another party.
      this.#input.moveTo(memory.part())
      this.#replies.moveTo(memory.part())
      this.#place.assignTo(memory.party)
    }
    this.#replies.answer(slot, EncodedReply.of(answer, protocol).bytes)
  }

  /** Books the memory of the input. Returns whether the connection may read more. */
  #bookInput(): boolean {
    if (this.#socket.destroyed) return false
    const { transaction } = this.#session
    const bytes = this.#parser.heldBytes + this.#replies.commandBytes + (transaction?.bytes ?? 0)
    // An open transaction always waits for the client. Otherwise a trickle of commands could keep a large one in memory.
    const waitsForClient = this.#replies.length === 0 || transaction !== null
    return this.#input.book(bytes, waitsForClient ? 'client' : 'node')
  }

  /** Closes the connection. The commands that have started get their replies first. */
  #closeForLackOfMemory(): void {
    if (this.#replies.length === 0) this.#socket.destroy()
    else {
      this.#session.isClosing = true
      this.#input.hold.waitForClient(() => this.#socket.destroy())
    }
    this.#advance()
  }
}
