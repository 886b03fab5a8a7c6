import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from './free-ports.ts'
import type { Cure } from './illnesses.ts'

const host = '127.0.0.1'

/** One connection through the proxy. */
interface Link {
  readonly fromCaller: Socket
  readonly toTarget: Socket
  readonly targetPort: number
  /** The delay in each direction. */
  delayMs: number
}

/**
 * A TCP proxy for the peer connections of a cluster on loopback. Each node advertises an address of the proxy in place of its own.
 * The proxy can delay all connections of one process, both those that it accepts and those that it opens. It needs Linux.
 */
export class DelayingProxy implements Disposable {
  readonly #servers: Server[] = []
  readonly #links = new Set<Link>()
  #slow: { readonly pid: number; readonly delayMs: number } | null = null

  /** Returns a new address whose connections are forwarded to `target`. Both are 127.0.0.1:PORT. */
  async forwardTo(target: string): Promise<string> {
    const targetPort = Number(target.split(':')[1])
    const [port] = await freePorts(1)
    const server = createServer({ noDelay: true }, (socket) => this.#accept(socket, targetPort))
    this.#servers.push(server)
    await once(server.listen(port, host), 'listening')
    return `${host}:${port}`
  }

  /** Adds a round trip to the present and future connections of a process. Only one process is slow at a time. */
  delay(pid: number, roundTripMs: number): Cure {
    this.#slow = { pid, delayMs: roundTripMs / 2 }
    this.#setDelays(this.#links)
    return async () => {
      this.#slow = null
      this.#setDelays(this.#links)
    }
  }

  [Symbol.dispose](): void {
    for (const server of this.#servers) server.close()
    for (const { fromCaller, toTarget } of this.#links) {
      fromCaller.destroy()
      toTarget.destroy()
    }
  }

  #accept(fromCaller: Socket, targetPort: number): void {
    const toTarget = connect({ host, port: targetPort, noDelay: true })
    const link = { fromCaller, toTarget, targetPort, delayMs: 0 }
    this.#links.add(link)
    this.#setDelays([link])
    fromCaller.once('close', () => this.#links.delete(link))
    relay(fromCaller, toTarget, link)
    relay(toTarget, fromCaller, link)
  }

  #setDelays(links: Iterable<Link>): void {
    const sockets = this.#slow === null ? [] : socketsOf(this.#slow.pid)
    for (const link of links) {
      const { fromCaller, targetPort } = link
      const isSlow = sockets.some(({ localPort, remotePort }) => {
        const isTarget = localPort === targetPort
        const isCaller = localPort === fromCaller.remotePort && remotePort === fromCaller.localPort
        return isTarget || isCaller
      })
      link.delayMs = isSlow ? (this.#slow?.delayMs ?? 0) : 0
    }
  }
}

/** Passes on the bytes and the end of a connection after the link's delay. They stay in order when the delay changes. */
function relay(from: Socket, to: Socket, link: Link): void {
  let queue = Promise.resolve()
  const afterDelay = (action: () => void): void => {
    const dueMs = performance.now() + link.delayMs
    queue = queue.then(async () => {
      const waitMs = dueMs - performance.now()
      if (waitMs > 0) await sleep(waitMs)
      action()
    })
  }
  from.on('data', (chunk) => afterDelay(() => to.write(chunk)))
  from.on('close', () => afterDelay(() => to.destroySoon()))
  // The event `close` follows every error.
  from.on('error', () => {})
}

/** Returns the ports of the IPv4 TCP sockets that a process has open. */
function socketsOf(pid: number): { readonly localPort: number; readonly remotePort: number }[] {
  const openFiles = openFilesOf(pid)
  const portOf = (address: string) => Number.parseInt(address.split(':')[1] ?? '', 16)
  return readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .flatMap((line) => {
      const columns = line.trim().split(/\s+/)
      const [, local = '', remote = ''] = columns
      const inode = columns[9]
      if (!openFiles.has(`socket:[${inode}]`)) return []
      return [{ localPort: portOf(local), remotePort: portOf(remote) }]
    })
}

function openFilesOf(pid: number): Set<string> {
  const folder = `/proc/${pid}/fd`
  const files = new Set<string>()
  for (const descriptor of existsSync(folder) ? readdirSync(folder) : []) {
    try {
      files.add(readlinkSync(`${folder}/${descriptor}`))
    } catch {
      // The process has closed the file since the folder was read.
    }
  }
  return files
}
