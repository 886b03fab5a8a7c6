import type { Socket } from 'node:net'
import { AnnealError } from '../../core/errors.ts'
import { type Grant, hasRole, type Role } from '../cluster/access/permissions.ts'
import { type Caller, type Scope, Ticket } from '../gateway/admission-ticket.ts'
import type { Credential } from '../gateway/credential.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { GatewayOperation } from '../gateway/request-treatments.ts'
import type { Node } from '../node/node.ts'
import type { Hold } from '../process/fair-share.ts'
import type { ParserLimits } from './connection/request-parser.ts'
import { bucketOf, type Databases } from './databases.ts'
import { asByteString } from './error-replies.ts'
import { type Protocol, ReplyError } from './reply.ts'
import type { ScriptSender } from './scripts/script-job.ts'

/** What the connections of one node share. */
export interface RedisServer {
  readonly node: Node
  readonly gateway: Gateway
  readonly databases: Databases
  readonly limits: ParserLimits & { readonly replyBytesMax: number }
  readonly sessions: Set<Session>
  /** Since the node started. */
  readonly counters: { connections: number; commands: number }
}

/** The commands after a MULTI. */
export interface Transaction {
  readonly commands: (readonly string[])[]
  bytes: number
  /** The number of keys that the commands name, including repetitions. */
  keys: number
  /** The number of commands that use no key. */
  keyless: number
  /** A command was refused, so EXEC will fail. */
  isBroken: boolean
}

export interface WatchedKey {
  readonly database: number
  readonly key: string
  readonly revision: bigint
}

/** The state that a client's commands set on its connection. For the gateway, it is the caller. */
export class Session implements Caller {
  readonly server: RedisServer
  readonly socket: Socket
  readonly id: number
  readonly address: string
  readonly openedMs: number
  readonly labels = { name: '', 'lib-name': '', 'lib-ver': '' }
  readonly subscriptions = { subscribe: new Set<string>(), psubscribe: new Set<string>() }
  credential: Credential | null = null
  protocol: Protocol = 2
  database = 0
  transaction: Transaction | null = null
  /** `failed` after a WATCH that has failed. The client may have sent its transaction already, which must not run unguarded. */
  watched: WatchedKey | 'failed' | null = null
  /** The name of the latest known command. */
  command = 'NULL'
  isClosing = false
  /** Whether the token of the latest authorised command may write. */
  mayWrite = false
  /** This ticket never starts. It holds the connection's identity and memory. */
  #access: Ticket

  constructor(server: RedisServer, socket: Socket, id: number) {
    this.server = server
    this.socket = socket
    this.id = id
    this.address = socket.remoteAddress ?? 'unknown'
    this.openedMs = server.node.clock.monotonic()
    this.#access = this.ticket('other')
  }

  /** A client may close its side and still read. After a process pause, it has more likely given up. */
  get isConnected(): boolean {
    return this.socket.writable && !(this.socket.readableEnded && this.server.node.peers.wasPaused)
  }

  get needsToken(): boolean {
    return this.server.node.config.http.auth.rootTokenFile !== null
  }

  /** The access token may have become invalid since. `authorize` checks that. */
  get hasAuthenticated(): boolean {
    return this.credential !== null || !this.needsToken
  }

  get tokenName(): string | null {
    return this.#access.tokenName
  }

  /** Read it only after `authorize`. */
  get grant(): Grant {
    return this.#access.grant
  }

  get memory(): Hold {
    return this.#access.memory
  }

  get subscriptionCount(): number {
    return this.subscriptions.subscribe.size + this.subscriptions.psubscribe.size
  }

  get scriptSender(): ScriptSender {
    // A node without authentication accepts any password, so its clients all count as one token.
    const token = (this.needsToken && this.credential?.hash.toString('base64', 0, 16)) || ''
    return { token, connection: `${this.server.node.id} ${this.id}` }
  }

  /** Returns the name of the access token's own table in `RedisState`. */
  table(kind: 'scripts' | 'cursors'): string {
    return `${kind} ${this.scriptSender.token}`
  }

  describe() {
    return { protocol: 'redis', command: this.command, database: this.database }
  }

  /** Discards the open transaction, and stops watching. */
  endTransaction(): void {
    this.transaction = null
    this.watched = null
  }

  useCredential(credential: Credential | null): void {
    this.credential = credential
    this.#access = this.ticket('other')
  }

  /** Checks the access token again, so a revocation applies to the next command. Errors: ReplyError. */
  authorize(role: Role, scope: Scope): void {
    const refusal = this.#access.reauthenticate() ?? this.#access.refusal(role, scope)
    if (refusal === null) {
      this.mayWrite = hasRole(this.grant, 'write')
      return
    }
    const why = asByteString(refusal.message)
    if (refusal.code === 'not_ready') throw new ReplyError(`LOADING ${why}`)
    const isMissing = this.credential === null
    this.server.gateway.audit.refusal(
      this,
      this.tokenName,
      isMissing ? { code: refusal.code, message: 'this needs a token: send it with AUTH' } : refusal
    )
    this.server.node.metrics.countProblem(refusal.code)
    if (isMissing) throw new ReplyError('NOAUTH Authentication required.')
    throw new ReplyError(`${refusal.code === 'forbidden' ? 'NOPERM' : 'NOAUTH'} ${why}`)
  }

  /** Counts a command as `count` requests to the selected database. Call it after `authorize`. Errors: `rate_limited`. */
  charge(count: number): void {
    this.#access.charge(count)
    this.server.gateway.countBucket(bucketOf(this.database), count)
  }

  ticket(operation: GatewayOperation): Ticket {
    return new Ticket(this.server.gateway, this, operation)
  }

  /** Runs one request through the gateway. Errors: those of `work`, `Ticket.checkReady` and `Ticket.start`. */
  async admit<T>(
    operation: GatewayOperation,
    work: (ticket: Ticket) => T | Promise<T>
  ): Promise<T> {
    const ticket = this.ticket(operation)
    ticket.noteBucket(bucketOf(this.database))
    try {
      ticket.checkReady()
      await ticket.start(0)
      return await work(ticket)
    } catch (thrown) {
      if (thrown instanceof AnnealError) ticket.finish(thrown.status)
      throw thrown
    } finally {
      ticket.finish(200)
    }
  }
}
