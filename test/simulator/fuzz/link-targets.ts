import fc from 'fast-check'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { lingerMsMax } from '../../../core/limits.ts'
import type {
  Connection,
  ConnectionEvents,
  TimerHandle,
  Timers,
  Transport
} from '../../../core/ports.ts'
import type { Frame, Request, Response } from '../../../server/peers/codec/frames.ts'
import { isRequest } from '../../../server/peers/codec/frames.ts'
import { LinkDecoder } from '../../../server/peers/codec/link-codec.ts'
import type { Outcome } from '../../../server/peers/link-requests.ts'
import { PeerAcceptor, type RequestHandler } from '../../../server/peers/peer-acceptor.ts'
import { PeerLink } from '../../../server/peers/peer-link.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import { anyBodies, framesOf } from '../../server/peers/codec/bodies.ts'
import { batchOf, decodeLinkMessage } from '../../server/peers/codec/link-messages.ts'
import { ampleMemory } from '../../support/request-memory.ts'
import { attempt, type FuzzTarget, mustHold, type Verdict } from './fuzz-target.ts'
import { acceptorOptions, answeredBy, dialedBy, dialerOptions } from './handshake-targets.ts'
import { mutateMessages, packMessages, unpackMessages } from './message-list.ts'
import { mostlySmall, sample } from './samples.ts'

/** Runs end-of-tick callbacks, and then the timers for which a response may linger. Longer timers never fire. */
class Ticks implements Timers {
  #ends: (() => void)[] = []
  readonly #shortTimers = new Map<TimerHandle, () => void>()

  set(callback: () => void, delayMs: number): TimerHandle {
    const handle = {}
    if (delayMs <= lingerMsMax) this.#shortTimers.set(handle, callback)
    return handle
  }

  clear(handle: TimerHandle | null): void {
    if (handle !== null) this.#shortTimers.delete(handle)
  }

  atEndOfTick(callback: () => void): void {
    this.#ends.push(callback)
  }

  end(): void {
    for (const callback of this.#ends.splice(0)) callback()
    for (const [handle, callback] of this.#shortTimers) {
      this.clear(handle)
      callback()
    }
  }
}

class RecordedConnection implements Connection {
  readonly channel = 'small'
  readonly remote = 'fuzzer'
  readonly sent: Uint8Array[] = []
  closedBecause: string | null = null

  send(message: Uint8Array): boolean {
    this.sent.push(message)
    return true
  }

  close(reason: string): void {
    this.closedBecause ??= reason
  }

  taken(): readonly Uint8Array[] {
    return this.sent.splice(0)
  }
}

const epoch = () => '0123456789abcdef'
const closeCharactersMax = 1200

/** Responds like an empty node that stores nothing. */
const handle: RequestHandler = (calls) => {
  for (const { request, respond } of calls) respond(answerTo(request))
}

function answerTo(request: Request): Response {
  switch (request.kind) {
    case 'ping':
      return {
        ...request,
        kind: 'pong',
        acceptsWrites: true,
        clockMs: 0,
        wallMs: 1,
        agreedMs: 0
      }
    case 'replicate':
      try {
        decodeForeignObject(request.object)
        return { kind: 'acknowledged', quarantined: new Uint8Array() }
      } catch (thrown) {
        if (!(thrown instanceof DecodeError)) throw thrown
        return { kind: 'failure', code: 'bad_request', message: thrown.message, details: '' }
      }
    case 'gossip':
      if (request.records.length > 0)
        return {
          ...request,
          kind: 'gossiped',
          next: '',
          isPartial: false,
          loss: '',
          digest: new Uint8Array()
        }
      break
    default:
  }
  const { code, message } = new AnnealError('not_ready', `no ${request.kind} here`)
  return { kind: 'failure', code, message, details: '' }
}

function conversations(seed: string, bodies: fc.Arbitrary<Request | Response>): readonly Buffer[] {
  const ids = fc.integer({ min: 1, max: 6 })
  const frames = fc
    .tuple(framesOf(bodies), ids, fc.boolean())
    .map(([frame, id, isLow]): Frame => (isLow ? { ...frame, id } : frame))
  const messages = fc.array(frames, { maxLength: 3 }).map(batchOf)
  const lists = fc.array(messages, { minLength: 1, maxLength: 3 })
  return mostlySmall(sample(lists, seed, 200).map(packMessages))
}

/** The accepting half of a link, with an authenticated peer that sends arbitrary messages. */
export function peerAcceptorTarget(seed: string): FuzzTarget {
  const corpus = conversations(seed, anyBodies)
  const hello = dialedBy(0)
  const donors = [packMessages(hello), packMessages(answeredBy(0))]
  const run = (input: Buffer): Verdict => {
    const connection = new RecordedConnection()
    const ticks = new Ticks()
    let ready = false
    const acceptor = new PeerAcceptor(connection, {
      routeTo: () => null,
      handshake: acceptorOptions,
      timers: ticks,
      memory: ampleMemory(ticks),
      epoch,
      handle,
      onReady: () => {
        ready = true
      },
      onGone: () => {},
      onRefused: () => {}
    })
    for (const message of hello) acceptor.onMessage(message)
    mustHold(ready, 'a peer with the secret gets through')
    connection.taken()
    const decoder = new LinkDecoder()
    for (const message of unpackMessages(input)) {
      acceptor.onMessage(message)
      ticks.end()
      const verdict = checkAnswers(connection, decoder, message)
      if (verdict === 'refused') return verdict
    }
    acceptor.onClose()
    return 'accepted'
  }
  return { name: 'peer-acceptor', corpus, donors, mutate: mutateMessages, run }
}

/**
 * A malformed message must close the connection. Every other frame gets one response.
 */
function checkAnswers(
  connection: RecordedConnection,
  decoder: LinkDecoder,
  message: Buffer
): Verdict {
  const frames = attempt(() => decoder.decode(message), 'decode error')
  const { closedBecause } = connection
  mustHold(frames.ok === (closedBecause === null), 'what cannot be read, and that alone, closes')
  if (!frames.ok) {
    mustHold((closedBecause ?? '').length <= closeCharactersMax, 'a reason to close is short')
    return 'refused'
  }
  const wanted = frames.value.flatMap(({ entries }) => entries.map(({ id }) => id))
  for (const answer of connection.taken()) {
    for (const { id, body } of decodeLinkMessage(answer)) {
      mustHold(!isRequest(body), 'requests are answered by responses')
      mustHold(wanted.includes(id), 'a frame is answered once')
      wanted.splice(wanted.indexOf(id), 1)
    }
  }
  mustHold(wanted.length === 0, 'every frame is answered')
  return 'accepted'
}

const requestsInFlight = 6

/** The dialing half of a link, with requests in flight and a peer that sends arbitrary responses. */
export function peerLinkTarget(seed: string): FuzzTarget {
  const corpus = conversations(seed, anyBodies)
  const welcome = answeredBy(0)
  const donors = [packMessages(welcome), packMessages(dialedBy(0))]
  const run = (input: Buffer): Verdict => {
    const { link, connection, events } = dial()
    for (const message of welcome) events.onMessage(message)
    mustHold(link.isReady, 'a peer with the secret gets through')
    const outcomes: Outcome[][] = []
    for (let id = 0; id < requestsInFlight; id++) {
      const settled: Outcome[] = []
      outcomes.push(settled)
      link.request({ kind: 'askSchedule' }, 1000, (outcome) => settled.push(outcome))
    }
    let verdict: Verdict = 'accepted'
    const decoder = new LinkDecoder()
    for (const message of unpackMessages(input)) {
      if (connection.closedBecause !== null) break
      const { ok } = attempt(() => decoder.decode(message), 'decode error')
      events.onMessage(message)
      mustHold(
        ok === (connection.closedBecause === null),
        'what cannot be read, and that alone, closes'
      )
      if (!ok) verdict = 'refused'
    }
    mustHold((connection.closedBecause ?? '').length <= closeCharactersMax, 'a reason is short')
    link.close('done')
    for (const settled of outcomes) mustHold(settled.length === 1, 'a request has one outcome')
    return verdict
  }
  return { name: 'peer-link', corpus, donors, mutate: mutateMessages, run }
}

function dial() {
  const connection = new RecordedConnection()
  const dialed: ConnectionEvents[] = []
  const transport: Transport = {
    listen: () => Promise.reject(new Error('this transport only dials')),
    dial: (_address, _channel, events) => {
      dialed.push(events)
      return connection
    }
  }
  const link = new PeerLink({
    routeTo: () => null,
    address: '127.0.0.1:1',
    channel: 'small',
    transport,
    clock: { now: () => 0, monotonic: () => 0 },
    timers: new Ticks(),
    random: dialerOptions.random,
    handshake: dialerOptions,
    epoch,
    events: {
      onReady: () => {},
      onHeard: () => {},
      onDown: () => {},
      onRefused: () => {}
    }
  })
  link.start()
  const [events] = dialed
  mustHold(events !== undefined, 'a link that is started dials')
  events.onOpen()
  return { link, connection, events }
}
