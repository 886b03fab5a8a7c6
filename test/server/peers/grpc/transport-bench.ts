import assert from 'node:assert/strict'
import { AnnealError } from '../../../../core/errors.ts'
import type { AcceptConnection, Channel, Listener, Transport } from '../../../../core/ports.ts'
import { type Journal, type Recorded, Recorder } from './recorder.ts'

/** One implementation of `Transport`, set up for one test. */
export interface TransportHarness {
  readonly dialer: Transport
  readonly acceptor: Transport
  /** A listen address whose port the transport chooses. */
  readonly anyAddress: string
  /** An address without a listener. */
  readonly deadAddress: string
  readonly messageBytesMax: number
  /** Resolves once the condition holds; rejects if it never can. */
  until(condition: () => boolean): Promise<void>
  stop(): Promise<void>
}

export type TransportFactory = (journal: Journal) => Promise<TransportHarness>

/** Returns bytes that reveal any shift, swap or truncation. */
export function patterned(length: number, seed: number): Buffer {
  const bytes = Buffer.alloc(length)
  for (let i = 0; i < length; i++) bytes[i] = (i * 31 + seed + (i >>> 8)) & 0xff
  return bytes
}

/** Both ends of a transport, with their recorded events. */
export class TransportBench {
  readonly harness: TransportHarness
  readonly journal: Journal
  readonly accepted: Recorded[] = []
  readonly #listeners: Listener[] = []

  constructor(harness: TransportHarness, journal: Journal) {
    this.harness = harness
    this.journal = journal
  }

  async listen(acceptor: AcceptConnection = this.record): Promise<Listener> {
    const { anyAddress } = this.harness
    const listener = await this.harness.acceptor.listen(anyAddress, (connection) => {
      connection.trust?.()
      return acceptor(connection)
    })
    this.#listeners.push(listener)
    return listener
  }

  readonly record: AcceptConnection = (connection) => {
    const recorder = new Recorder(this.journal)
    this.accepted.push({ connection, recorder })
    return recorder
  }

  readonly echo: AcceptConnection = (connection) => {
    const recorder = new Recorder(this.journal, (event) => {
      if (event.kind === 'message') connection.send(event.bytes)
    })
    this.accepted.push({ connection, recorder })
    return recorder
  }

  dial(address: string, channel: Channel = 'small'): Recorded {
    const recorder = new Recorder(this.journal, ({ kind }) => {
      if (kind === 'open') connection.trust?.()
    })
    const connection = this.harness.dialer.dial(address, channel, recorder)
    return { connection, recorder }
  }

  /** Dials and waits until both sides are open. */
  async connect(listener: Listener, channel: Channel = 'small'): Promise<[Recorded, Recorded]> {
    const before = this.accepted.length
    const dialed = this.dial(listener.address, channel)
    await this.until(() => dialed.recorder.isOpen && this.accepted.length > before)
    const accepted = this.accepted[before]
    assert.ok(accepted !== undefined)
    await this.until(() => accepted.recorder.isOpen)
    return [dialed, accepted]
  }

  /** Makes a round trip on a new connection, by which time earlier messages have arrived. */
  async roundTrip(): Promise<void> {
    const listener = await this.listen(this.echo)
    const [dialed] = await this.connect(listener)
    for (let count = 1; count <= 3; count++) {
      dialed.connection.send(patterned(16, count))
      await this.until(() => dialed.recorder.messages.length === count)
    }
    dialed.connection.close('done')
    await this.until(() => dialed.recorder.isClosed)
  }

  /** Asserts that listening fails with a message that contains `name`. */
  async rejectsListening(address: string, name: string): Promise<void> {
    await assert.rejects(this.harness.acceptor.listen(address, this.record), (thrown) => {
      assert.ok(thrown instanceof AnnealError)
      assert.equal(thrown.code, 'bad_parameter')
      assert.ok(thrown.message.includes(name), thrown.message)
      return true
    })
  }

  until(condition: () => boolean): Promise<void> {
    return this.harness.until(condition)
  }

  async stop(): Promise<void> {
    for (const listener of this.#listeners) await listener.close()
    await this.harness.stop()
  }
}
