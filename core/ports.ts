/** The ports through which a node gets time, randomness and the network. The simulator substitutes its own. */

export interface Clock {
  /** Milliseconds since 1970; may jump in both directions. The parts of a node get the cluster's time here. */
  now(): number
  /** Milliseconds since an arbitrary start; never goes back. */
  monotonic(): number
}

/** One run of the machine, during which all processes share a monotonic clock. */
export interface Boot {
  readonly id: string
  /** The machine's monotonic clock at the zero of `Clock.monotonic`. */
  readonly uptimeMs: number
}

export type TimerHandle = object

export interface Timers {
  /** Calls `callback` once after at least `delayMs`. A timer alone does not keep the process alive. */
  set(callback: () => void, delayMs: number): TimerHandle
  /** Cancels a timer. Null, and a timer that has fired or was cancelled, are ignored. */
  clear(timer: TimerHandle | null): void
  /** Calls `callback` at the end of the current event-loop tick. */
  atEndOfTick(callback: () => void): void
}

export interface RandomSource {
  /** Unpredictable in production: incarnations, nonces and request ids come from here. */
  bytes(length: number): Uint8Array
  /** A number in [0, 1), for jitter and choice. */
  fraction(): number
}

/** Structured logging. */
export interface Log {
  debug(fields: object, message: string): void
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
}

/** `small` carries latency-sensitive requests, `bulk` the transfers that would delay them. */
export type Channel = 'small' | 'bulk'

/** What a dial waits for, in the order of its steps. */
export type DialStep = 'the name server' | 'the TCP connection' | 'TLS' | 'the handshake'

export interface ConnectionEvents {
  /** The connection can carry messages. Called at most once, never before `dial` or the accepting callback returned. */
  onOpen(): void
  onMessage(message: Uint8Array): void
  /** Called when backpressure ends, after `send` returned false. */
  onDrain(): void
  /** The dialed node was reached, but TLS failed because one side is misconfigured. `onClose` follows. */
  onRefused?(detail: string): void
  /** The dial has begun a step. Never called before `dial` returned. */
  onStep?(step: DialStep): void
  /** A step of the dial takes too long, or the name server has failed. The dial may still succeed. */
  onStalled?(step: DialStep, reason: string): void
  /** Called exactly once and last, even if the connection never opened. */
  onClose(reason: string): void
}

/** An ordered, bidirectional message stream. A close may lose any messages in transit. */
export interface Connection {
  readonly channel: Channel
  /** The peer's address, for logs. */
  readonly remote: string
  /** Queues a non-empty message. False means backpressure: wait for `onDrain`. Ignored after a close. */
  send(message: Uint8Array): boolean
  /** Marks the peer as authenticated. Its connection is no longer displaced by new ones, and may be idle. */
  trust?(): void
  close(reason: string): void
}

/** Returns the event handlers for an incoming connection. */
export type AcceptConnection = (connection: Connection) => ConnectionEvents

export interface Listener {
  /** The bound address, with the chosen port if 0 was requested. */
  readonly address: string
  /** Stops accepting and closes every accepted connection. */
  close(): Promise<void>
}

export interface Transport {
  /** Rejects if the address cannot be bound. */
  listen(address: string, acceptor: AcceptConnection): Promise<Listener>
  /** Starts to connect and reports through `onOpen` or `onClose`. Never throws. */
  dial(address: string, channel: Channel, events: ConnectionEvents): Connection
  /** Records that the peer which advertises `address` has opened this connection. A dial may go there if the name server fails. */
  noteOrigin?(address: string, incoming: Connection): void
}
