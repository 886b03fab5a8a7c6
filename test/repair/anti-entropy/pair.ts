import { AnnealError, CallError, DecodeError } from '../../../core/errors.ts'
import { mebi, messageBytesMax } from '../../../core/limits.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import type { InitiatorMessage } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import type { SessionReplica } from '../../../repair/anti-entropy/anti-entropy-replica.ts'
import { type InitiatorOptions, InitiatorSession } from '../../../repair/anti-entropy/initiator.ts'
import { PartitionLocks } from '../../../repair/anti-entropy/partition-locks.ts'
import {
  Responder,
  type ResponderReport,
  receiveStart
} from '../../../repair/anti-entropy/responder.ts'
import type { SessionOutcome } from '../../../repair/anti-entropy/session-outcome.ts'
import type { InitiatorStream } from '../../../repair/anti-entropy/session-ports.ts'
import type { SessionSpec } from '../../../repair/anti-entropy/session-spec.ts'
import { MessageStream } from '../../../server/peers/message-stream.ts'
import { sessionMethod } from '../../../server/peers/requests.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { plainRoute as route } from '../../simulator/world/sent-messages.ts'
import { SimStream } from '../../simulator/world/sim-stream.ts'
import { healthOf } from '../health-of.ts'
import { timeBudget } from '../pacing/time-budget.ts'
import { tableName } from './memory-replica.ts'
import { StillTime } from './still-time.ts'

export type Direction = 'request' | 'response'

type Budget = InitiatorOptions['budget']['take']
type Order = Partial<SessionSpec> & { readonly partitions: readonly number[] }

/** What several pairs share if they are parts of one cluster. */
interface PairOptions {
  readonly time?: StillTime
  readonly ids?: readonly [initiator: string, responder: string]
  readonly locks?: readonly [initiator: PartitionLocks, responder: PartitionLocks]
}

const { input, output } = sessionMethod

/** An initiator and a responder, joined by simulated streams that count bytes and can break at any message. */
export class Pair {
  readonly time: StillTime
  readonly ourLocks: PartitionLocks
  readonly theirLocks: PartitionLocks
  readonly responder: Responder
  readonly reports: ResponderReport[] = []
  /** The codes with which the responder has ended calls. */
  readonly failures: string[] = []
  /** The size of each message that was sent. */
  readonly sizes: Record<Direction, number[]> = { request: [], response: [] }
  readonly budgets: number[] = []
  /** The time that a message takes in either direction, beside that for its bytes. */
  latencyMs = 0
  bytesPerSecond = Infinity
  /** Whether the two nodes see each other. */
  isUp = true
  /** The client load on both sides. */
  requestsPerSecond = 0
  ourBudget: Budget = () => Promise.resolve()
  theirBudget: Budget = () => Promise.resolve()
  /** Observes every request as it is sent. */
  onRequest: (step: InitiatorMessage['step']['case'], message: InitiatorMessage) => void = () => {}
  /** May replace a message as it is sent. */
  alter: (bytes: Uint8Array, direction: Direction) => Uint8Array = (bytes) => bytes
  /** Decides whether the stream breaks when this message arrives. */
  breaks: (direction: Direction, bytes: Uint8Array) => boolean = () => false
  /** Carries a packet. A test may replace it to hold packets back. `bytes` is undefined unless the packet is a message. */
  carry = (direction: Direction, arrive: () => void, bytes?: Uint8Array): void => {
    const nowMs = this.time.monotonic()
    const sendingMs = (1000 * (bytes?.length ?? 0)) / this.bytesPerSecond
    this.#freeMs[direction] = Math.max(this.#freeMs[direction], nowMs) + sendingMs
    const delayMs = this.#freeMs[direction] - nowMs + this.latencyMs
    if (this.latencyMs === 0 && this.bytesPerSecond === Infinity) this.time.soon(arrive)
    else this.time.set(arrive, delayMs)
  }
  readonly #initiator: InitiatorOptions
  readonly #ids: NonNullable<PairOptions['ids']>
  readonly #freeMs = { request: 0, response: 0 }
  #streams: SimStream[] = []

  constructor(ours: SessionReplica, theirs: SessionReplica, options: PairOptions = {}) {
    const { time = new StillTime(), ids = ['n1', 'n2'] } = options
    this.time = time
    this.#ids = ids
    this.ourLocks = options.locks?.[0] ?? new PartitionLocks()
    this.theirLocks = options.locks?.[1] ?? new PartitionLocks()
    const portsOf = (replica: SessionReplica, locks: PartitionLocks, take: () => Budget) => ({
      clock: time,
      timers: time,
      scopes: {
        allKeys: { replica, locks },
        consistentKeys: { replica, locks: new PartitionLocks() }
      },
      upForMs: () => Infinity,
      budget: timeBudget(
        { clock: time, timers: time },
        () => this.requestsPerSecond,
        (bytes, peer, isWanted) => {
          this.budgets.push(bytes)
          return take()(bytes, peer, isWanted)
        }
      )
    })
    this.responder = new Responder({
      ...portsOf(theirs, this.theirLocks, () => this.theirBudget),
      selfId: ids[1],
      concurrency: Infinity,
      health: healthOf((id) => id === ids[1] || this.isUp),
      onOpen: () => (report) => this.reports.push(report)
    })
    this.#initiator = {
      ...portsOf(ours, this.ourLocks, () => this.ourBudget),
      selfId: ids[0],
      health: healthOf((id) => id === ids[0] || this.isUp),
      hasRoomFor: () => true,
      random: new SeededRandom('pair'),
      openStream: () => (this.isUp ? this.openStream() : null)
    }
  }

  /** The bytes that were sent in both directions. */
  get bytes(): number {
    return [...this.sizes.request, ...this.sizes.response].reduce((a, b) => a + b, 0)
  }

  start(order: Order): InitiatorSession {
    const spec = { peer: this.#ids[1], table: tableName, connectedSinceMs: 0, ...order }
    return new InitiatorSession(this.#initiator, spec)
  }

  /** Runs a session, and waits until the responder has seen its end too. */
  async run(order: Order): Promise<SessionOutcome> {
    const outcome = await this.time.until(this.start(order).ended)
    await this.time.pass(this.latencyMs)
    return outcome
  }

  /** Breaks the connection, and so all calls. */
  breakLink(): void {
    for (const stream of this.#streams.splice(0))
      stream.end(new CallError('lost', 'the link broke'))
  }

  /** Answers a call. A test may replace it to play another responder. */
  serve = async (stream: SimStream): Promise<void> => {
    const options = { incoming: input, outgoing: output, bytesMax: messageBytesMax.call, route }
    const messages = new MessageStream(stream, options)
    await this.responder.serve(messages, this.#ids[0], await receiveStart(messages))
  }

  /** Begins a call of the responder. */
  openStream(): InitiatorStream {
    const client = this.#createSide('request', 'response')
    const server = this.#createSide('response', 'request')
    SimStream.pair(client, server, 4 * mebi)
    this.#streams = [client, server]
    this.serve(server).then(
      () => server.conclude(null),
      (thrown: unknown) => {
        if (thrown instanceof CallError) return server.conclude(thrown)
        const { code, message } = AnnealError.from(thrown)
        const error = new CallError(thrown instanceof DecodeError ? 'bad_request' : code, message)
        this.failures.push(error.code)
        server.conclude(error)
      }
    )
    const options = { incoming: output, outgoing: input, bytesMax: messageBytesMax.call, route }
    const messages = new MessageStream(client, options)
    return { messages, finish: () => client.finish(), cancel: () => client.cancel() }
  }

  #createSide(outgoing: Direction, incoming: Direction): SimStream {
    const stream = new SimStream({
      bytesMax: messageBytesMax.call,
      transmit: (arrive, bytes) => this.carry(outgoing, arrive, bytes),
      delivers: (bytes) => !this.breaks(incoming, bytes),
      onEnded() {}
    })
    const send = stream.send.bind(stream)
    stream.send = (bytes) => {
      this.sizes[outgoing].push(bytes.length)
      const request = outgoing === 'request' ? decodeMessage(input, bytes) : null
      if (request?.step.case !== undefined) this.onRequest(request.step.case, request)
      return send(this.alter(bytes, outgoing))
    }
    return stream
  }
}

/** Returns the step of a message. A chunk and a page of a response have none. */
export function stepOf(direction: Direction, bytes: Uint8Array) {
  return decodeMessage(direction === 'request' ? input : output, bytes).step.case
}
