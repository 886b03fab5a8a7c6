/**
 * Finds a bulk connection whose packets are dropped, as after a firewall has forgotten it.
 *
 * A ping would not do. On a slow link it waits for a minute behind a transfer, and so does a whole message of that transfer.
 * So any byte that arrives counts as an answer, and the acceptor also answers unasked while bytes are reaching it.
 */

import { CallError, DecodeError } from '../../core/errors.ts'
import type { ByteStream, Connection, OutgoingConnection } from '../../core/ports.ts'
import { MessageStream, type PeerRoute } from './message-stream.ts'
import { probeMethod } from './requests.ts'

type Probes = MessageStream<typeof probeMethod.input, typeof probeMethod.output>

function probesOn(stream: ByteStream, route: PeerRoute): Probes {
  const { input: incoming, output: outgoing } = probeMethod
  return new MessageStream(stream, { incoming, outgoing, route })
}

/** The side of the node that has dialed the connection. */
export class ConnectionProbe {
  readonly #connection: OutgoingConnection
  readonly #route: PeerRoute
  #probes: Probes | null = null
  /** The bytes that had arrived when the latest probe was sent. */
  #bytesAtProbe = 0

  /** Opens the call at once, so that it does not wait behind a transfer. */
  constructor(connection: OutgoingConnection, route: PeerRoute) {
    this.#connection = connection
    this.#route = route
    this.send()
  }

  /** Whether no byte has arrived since the latest probe. */
  get isUnanswered(): boolean {
    return this.#connection.receivedBytes === this.#bytesAtProbe
  }

  send(): void {
    this.#bytesAtProbe = this.#connection.receivedBytes
    this.#probes ??= this.#open()
    void this.#probes.send({})
  }

  #open(): Probes {
    const options = { epoch: '', traceparent: '', timeoutMs: Infinity }
    const call = this.#connection.open(probeMethod, options)
    const probes = probesOn(call, this.#route)
    const receiveAll = async () => {
      try {
        while ((await probes.receive()) !== null) {}
      } catch (thrown) {
        if (!(thrown instanceof CallError || thrown instanceof DecodeError)) throw thrown
      }
      call.cancel()
      this.#probes = null
    }
    void receiveAll()
    return probes
  }
}

/** The side of the node that has accepted the connection. */
export class ProbeResponder {
  readonly #connection: Connection
  #probes: Probes | null = null
  /** The bytes that had arrived when the latest answer was sent. */
  #bytesAtAnswer = 0

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** Answers the probes of a call until it ends. Errors: CallError, DecodeError. */
  async serve(stream: ByteStream, route: PeerRoute): Promise<void> {
    const probes = probesOn(stream, route)
    this.#probes = probes
    while ((await probes.receive()) !== null) await this.#answer()
  }

  /** Answers if bytes have arrived since the latest answer, because a probe may be waiting behind them. */
  beat(): void {
    if (this.#connection.receivedBytes !== this.#bytesAtAnswer) void this.#answer()
  }

  async #answer(): Promise<void> {
    this.#bytesAtAnswer = this.#connection.receivedBytes
    await this.#probes?.send({})
  }
}
