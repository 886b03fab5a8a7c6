import { createServer, type Socket } from 'node:net'
import { ConnectionSlot } from '../gateway/connection-slot.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { Node } from '../node/node.ts'
import { listenOn } from '../process/listen.ts'
import { SharedPort } from '../process/shared-port.ts'
import { clientCertificateProblem } from '../tls/client-certificate.ts'
import { RedisConnection } from './connection/redis-connection.ts'
import { Databases } from './databases.ts'
import { asByteString } from './error-replies.ts'
import { encodeReply, error } from './reply.ts'
import type { RedisServer } from './session.ts'

/** Room for a key, a script or options, however small `limits.maxValueBytes` is. */
const otherBytes = 128 * 1024
const socketOptions = {
  allowHalfOpen: true,
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: 300_000
}

/** Accepts the connections of Redis clients. */
export class RedisListener {
  /** The processes of a host open this port instead of calling `listen`. Null without `redis.listen`. */
  readonly sharedPort: SharedPort | null
  readonly #server: RedisServer
  readonly #listener = createServer(socketOptions, (socket) => this.#accept(socket))
  /** The connection is null during a TLS handshake. */
  readonly #sockets = new Map<Socket, RedisConnection | null>()

  constructor(node: Node, gateway: Gateway) {
    const wordBytesMax = Math.max(node.config.limits.maxValueBytes, otherBytes)
    const commandBytesMax = Math.max(wordBytesMax + otherBytes, gateway.memory.rules.limit)
    // The reply with a collection of short members is several times as long as its stored value.
    const replyBytesMax = Math.max(commandBytesMax + otherBytes, 4 * wordBytesMax)
    const limits = { wordBytesMax, commandBytesMax, replyBytesMax }
    const counters = { connections: 0, commands: 0 }
    this.#server = {
      node,
      gateway,
      limits,
      counters,
      databases: new Databases(node),
      sessions: new Set()
    }
    const address = node.config.redis.listen
    this.sharedPort =
      address === null
        ? null
        : new SharedPort(address, socketOptions, (socket) => this.#accept(socket))
    node.metrics.expose(() => ({
      anneal_redis_connections: ['Open connections of Redis clients', this.#sockets.size],
      anneal_redis_commands_total: ['Commands of Redis clients', counters.commands]
    }))
  }

  /** Does nothing without `redis.listen`. Errors: AnnealError if the address cannot be bound. */
  async listen(): Promise<void> {
    const { config, log } = this.#server.node
    const address = config.redis.listen
    if (address === null) return
    await listenOn(this.#listener, address, 'Redis clients')
    this.#listener.on('error', ({ message }) =>
      log.warn({ reason: message }, 'cannot accept a Redis client')
    )
  }

  /** Stops accepting connections, and gives the commands in flight up to `drainMs` to finish. */
  async close(drainMs: number): Promise<void> {
    this.#listener.close()
    const closed = [...this.#sockets.keys()].map(
      (socket) => new Promise((done) => socket.once('close', done))
    )
    for (const [socket, connection] of this.#sockets) {
      if (connection === null) socket.destroy()
      else connection.drain()
    }
    const timer = setTimeout(() => {
      for (const socket of this.#sockets.keys()) socket.destroy()
    }, drainMs)
    await Promise.all(closed)
    clearTimeout(timer)
  }

  #accept(socket: Socket): void {
    const { node, gateway, sessions, counters } = this.#server
    socket.on('error', () => {})
    const place = ConnectionSlot.take(socket, gateway.connections)
    if (place === null) return turnAway(socket, 'ERR max number of clients reached')
    this.#sockets.set(socket, null)
    socket.once('close', () => this.#sockets.delete(socket))
    const serve = (ready: Socket) => {
      if (socket.destroyed) return
      const problem = node.config.http.tls.clientAuth ? clientCertificateProblem(ready) : null
      if (problem !== null) {
        const caller = { address: place.party.address, describe: () => ({ protocol: 'redis' }) }
        gateway.audit.refusal(caller, null, { code: 'unauthenticated', message: problem })
        return turnAway(ready, `NOAUTH ${problem}: send one from the cluster's CA`)
      }
      const connection = new RedisConnection(this.#server, ready, place, ++counters.connections)
      this.#sockets.set(socket, connection)
      sessions.add(connection.session)
      socket.once('close', () => sessions.delete(connection.session))
    }
    if (node.tls.http === null) return serve(socket)
    const plainReply = '-ERR this port takes only TLS: use a URL that starts with rediss://\r\n'
    node.tls.http.accept(socket, serve, { plainReply, takeTurn: () => place.handshakeTurn() })
  }
}

function turnAway(socket: Socket, why: string): void {
  socket.resume().end(encodeReply(error(asByteString(why)), 2), () => socket.destroy())
}
