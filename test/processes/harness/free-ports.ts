import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'

/** Below the ephemeral range, in which an outgoing connection could take the port of a stopped node. */
const lowestPort = 12_000
const portsTried = 18_000

/** Free ports of 127.0.0.1, reserved for this process until it exits. */
export async function freePorts(count: number): Promise<number[]> {
  const found: number[] = []
  while (found.length < count) found.push(await portsInARow(1))
  return found
}

/** Reserves `count` consecutive ports and returns the first. */
export async function portsInARow(count: number): Promise<number> {
  for (;;) {
    const first = lowestPort + Math.floor(Math.random() * portsTried)
    const row = Array.from({ length: count }, (_, index) => first + index)
    if ((await areAll(row, reserve)) && (await areAll(row, isFree))) return first
  }
}

async function areAll(
  ports: readonly number[],
  test: (port: number) => Promise<boolean>
): Promise<boolean> {
  return (await Promise.all(ports.map(test))).every(Boolean)
}

/** Binds the UDP port of the same number as a lock against other test processes. */
function reserve(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4').unref()
    socket.once('error', () => resolve(false))
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () => resolve(true))
  })
}

export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ host: '127.0.0.1', port, exclusive: true }, () => {
      server.close(() => resolve(true))
    })
  })
}
