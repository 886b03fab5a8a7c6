import type {
  CallHandler,
  CallOptions,
  Channel,
  DialEvents,
  IncomingConnection,
  OutgoingConnection,
  Transport
} from '../../../../core/ports.ts'

export const noDialEvents: DialEvents = { onStep() {}, onStalled() {}, onRefused() {} }

export const noDeadline: CallOptions = { epoch: '', traceparent: '', timeoutMs: Infinity }

/** Returns every message as it came. */
export const echo: CallHandler = {
  answer: async (_method, request) => request,
  async serve(_method, stream) {
    for (let message = await stream.receive(); message !== null; message = await stream.receive()) {
      await stream.send(message)
    }
  }
}

/** The accepting side of a handshake that admits every dialer. */
export async function admit(connection: IncomingConnection, handler: CallHandler): Promise<void> {
  const hello = await connection.receive()
  if (hello === null) return
  await connection.send(hello)
  connection.serve(handler)
}

/** Dials a listener that runs `admit`. Rejects with the reason if the connection closes first. */
export async function connect(
  transport: Transport,
  address: string,
  channel: Channel = 'small'
): Promise<OutgoingConnection> {
  const connection = transport.dial(address, channel, noDialEvents)
  await connection.send(Buffer.from('hello'))
  if ((await connection.receive()) === null) throw new Error(await connection.closed)
  return connection
}
