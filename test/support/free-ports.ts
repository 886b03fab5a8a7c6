import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'

/** Below those that the system gives to connections: a node that is down would lose its port to one. */
const lowestPort = 12_000
const portsTried = 18_000

/**
 * Ports of 127.0.0.1 that no program listens on. They stay with this process until it ends, also while the node that uses one is
 * down.
 */
export async function freePorts(count: number): Promise<number[]> {
  const found: number[] = []
  while (found.length < count) found.push(await portsInARow(1))
  return found
}

/** The first of `count` neighbouring ports, as `freePorts`. */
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

/** Takes the UDP port of this number, which no node needs: that tells other test processes that it is taken. */
function reserve(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4').unref()
    socket.once('error', () => resolve(false))
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () => resolve(true))
  })
}

/** Whether no program listens on it. */
export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ host: '127.0.0.1', port, exclusive: true }, () => {
      server.close(() => resolve(true))
    })
  })
}
