import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { refusalReasons } from '../../core/redis-refusals.ts'
import type { RedisApi } from '../api/redis-api.ts'
import { formatAddress, parseAddress } from '../config/address.ts'
import type { Config } from '../config/schema.ts'
import { ConnectionSlot } from '../gateway/connection-slot.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { ClientPort, lastRequestsMs } from '../process/client-port.ts'
import { clientCertificateProblem } from '../tls/client-certificate.ts'
import { RedisConnection } from './connection/redis-connection.ts'
import { Databases } from './databases.ts'
import { asByteString, reportFailure } from './error-replies.ts'
import { redisLimitsOf } from './limits.ts'
import { noteRefusal } from './note-refusal.ts'
import { encodeReply, error } from './reply.ts'
import type { CommandServices } from './services.ts'
import { Session } from './session.ts'

const socketOptions = {
  allowHalfOpen: true,
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: 300_000
}

/** Accepts the connections of Redis clients. */
export class RedisListener {
  /** The processes of a host open this port together, instead of calling `listen`. Null without `redis.listen`. */
  readonly port: ClientPort | null
  readonly #gateway: Gateway
  readonly #tls: RedisApi['tls']
  readonly #services: CommandServices
  readonly #sessions = new Set<Session>()
  /** The connection is null during a TLS handshake. */
  readonly #sockets = new Map<Socket, RedisConnection | null>()

  constructor({ buckets, sharedTables, node, tls }: RedisApi, gateway: Gateway) {
    const { environment, statistics, memory, connections } = gateway
    const { config, log } = environment
    const counters = { connections: 0, commands: 0 }
    this.#gateway = gateway
    this.#tls = tls
    this.#services = {
      environment,
      node,
      limits: redisLimitsOf(config, memory.rules.limit, connections.rules.limit),
      databases: new Databases(buckets, environment),
      sharedTables,
      sessions: this.#sessions,
      counters,
      reportFailure: (thrown) => reportFailure(thrown, statistics, log),
      noteRefusal: (command) => noteRefusal(command, node, log)
    }
    const address = config.redis.listen
    this.port =
      address === null
        ? null
        : new ClientPort({
            address,
            socketOptions,
            queue: gateway.queue,
            accept: (socket) => this.#accept(socket),
            onError: ({ message }) => log.warn({ reason: message }, 'cannot accept a Redis client')
          })
    if (address !== null) sharedTables.publishAddress(advertisedAddress(config, address))
    statistics.exposeGauges(() => ({
      anneal_redis_connections: ['Open connections of Redis clients', this.#sockets.size],
      anneal_redis_commands_total: ['Commands of Redis clients', counters.commands],
      anneal_redis_refused_commands_total: [
        'Redis commands that were refused',
        refusalReasons.map((reason) => [reason, node.refusals().get(reason) ?? 0] as const),
        'reason'
      ],
      anneal_redis_transactions_across_keys_total: [
        'Redis transactions and MSETs that ran as batches, and so were not atomic',
        node.transactionsAcrossKeys()
      ]
    }))
  }

  /** Does nothing without `redis.listen`. Errors: AnnealError if the address cannot be bound. */
  async listen(): Promise<void> {
    await this.port?.openAlone('Redis clients')
  }

  /** Stops accepting connections, and gives the commands in flight up to `drainMs` to finish. */
  async close(drainMs: number): Promise<void> {
    const deadlineMs = performance.now() + drainMs
    const graceMs = Math.min(lastRequestsMs, drainMs / 4)
    await this.port?.close(drainMs / 4)
    if (this.#sockets.size > 0) await sleep(graceMs)
    const closed = [...this.#sockets.keys()].map(
      (socket) => new Promise((done) => socket.once('close', done))
    )
    for (const [socket, connection] of this.#sockets) {
      if (connection === null) socket.destroy()
      else connection.drain()
    }
    const timer = setTimeout(
      () => {
        for (const socket of this.#sockets.keys()) socket.destroy()
      },
      Math.max(0, deadlineMs - performance.now())
    )
    await Promise.all(closed)
    clearTimeout(timer)
  }

  #accept(socket: Socket): void {
    socket.on('error', () => {})
    const { queue } = this.#gateway
    const place = ConnectionSlot.take(socket, this.#gateway.connections)
    if (place === null) return turnAway(socket, 'ERR max number of clients reached')
    this.#sockets.set(socket, null)
    socket.once('close', () => this.#sockets.delete(socket))
    const serve = (stream: Socket) => this.#serve(socket, stream, place)
    if (this.#tls === null) return serve(socket)
    const plainReply = '-ERR this port takes only TLS: use a URL that starts with rediss://\r\n'
    this.#tls.accept(socket, serve, {
      plainReply,
      takeTurn: (begin) => queue.queueHandshake(place.party, begin)
    })
  }

  /** `stream` carries the commands. It is the TCP `socket` itself, or the TLS socket on top of it. */
  #serve(socket: Socket, stream: Socket, place: ConnectionSlot): void {
    if (socket.destroyed) return
    const gateway = this.#gateway
    const services = this.#services
    const { config } = services.environment
    const problem = config.http.tls.clientAuth ? clientCertificateProblem(stream) : null
    if (problem !== null) {
      const caller = { address: place.party.address, describe: () => ({ protocol: 'redis' }) }
      gateway.audit.refusal(caller, null, { code: 'unauthenticated', message: problem })
      return turnAway(stream, `NOAUTH ${problem}: send one from the cluster's CA`)
    }
    const session = new Session(gateway, stream, ++services.counters.connections)
    this.#sockets.set(socket, new RedisConnection({ session, place, gateway, services }))
    this.#sessions.add(session)
    socket.once('close', () => this.#sessions.delete(session))
  }
}

/** Returns the address that the other nodes give to clients for this one. A wildcard takes the host of the HTTP address. */
function advertisedAddress({ redis, node }: Config, listen: string): string {
  if (redis.advertise !== null) return redis.advertise
  const { host, port } = parseAddress(listen)
  const isWildcard = host === '0.0.0.0' || host === '::'
  return formatAddress({
    host: isWildcard ? parseAddress(node.advertiseHttp ?? node.http).host : host,
    port
  })
}

function turnAway(socket: Socket, why: string): void {
  socket.resume().end(encodeReply(error(asByteString(why)), 2), () => socket.destroy())
}
