import type { Socket } from 'node:net'
import { AnnealError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports.ts'
import type { Grant, Role } from '../cluster/access/permissions.ts'
import { bucketOf } from '../cluster/buckets/database-buckets.ts'
import { type Caller, overloaded, type Scope, Ticket } from '../gateway/admission-ticket.ts'
import { isRejection } from '../gateway/authenticator.ts'
import { type Credential, credentialOf } from '../gateway/credential.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { GatewayOperation } from '../gateway/request-treatments.ts'
import { patienceMsMin } from '../gateway/tick-queue.ts'
import type { Hold } from '../process/fair-share.ts'
import { asByteString } from './error-replies.ts'
import { type Protocol, ReplyError } from './reply.ts'
import type { ScriptSender } from './scripts/script-job.ts'

/** The id of the access token in messages and tables, on a node without authentication. All its clients share this id. */
const anyToken = ''
/** How much of the hash of an access token identifies it. */
const tokenIdBytes = 16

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
  /** See `KeyWork.generation`. */
  readonly generation: number | undefined
}

/** The state that a client's commands set on its connection. The gateway sees the session as the caller of each request. */
export class Session implements Caller {
  readonly socket: Socket
  readonly id: number
  readonly address: string
  /** Whether the node requires an access token. */
  readonly needsToken: boolean
  /** What the client has said about itself, by the names that CLIENT INFO shows. As in Redis, an empty text clears a label. */
  readonly labels = { name: '', 'lib-name': '', 'lib-ver': '' }
  /** The channels and the patterns, by the command that has added them. */
  readonly subscriptions = { subscribe: new Set<string>(), psubscribe: new Set<string>() }
  credential: Credential | null = null
  protocol: Protocol = 2
  database = 0
  transaction: Transaction | null = null
  /** `failed` after a WATCH that has failed. The client may have sent its transaction already, which must not run unguarded. */
  watched: WatchedKey | 'failed' | null = null
  /** The name of the latest known command, or null before the first. */
  command: string | null = null
  /** The connection starts no further commands, and closes after its last reply. */
  isClosing = false
  /** What the token of the latest authorised command allows. Unlike `grant`, it stays after a revocation. */
  latestGrant: Grant | null = null
  readonly #gateway: Gateway
  readonly #nodeId: string
  readonly #clock: Clock
  readonly #openedMs: number
  /** The ticket that holds the connection's identity and memory. It stands for no request, so it is never started. */
  #access: Ticket
  /** The monotonic time since which the client has had no reply. */
  #waitingSinceMs: number
  /** Whether the client had waited for a reply when its input ended. Null until then. */
  #hasClosedWhileWaiting: boolean | null = null
  /** Whether the replies have stalled since the end of the input. */
  #hasStalledSinceEnd = false

  constructor(gateway: Gateway, socket: Socket, id: number) {
    const { nodeId, clock, config } = gateway.environment
    this.#gateway = gateway
    this.#nodeId = nodeId
    this.#clock = clock
    this.needsToken = config.http.auth.rootTokenFile !== null
    this.socket = socket
    this.id = id
    this.address = socket.remoteAddress ?? 'unknown'
    this.#openedMs = clock.monotonic()
    this.#access = this.ticket('other')
    this.#waitingSinceMs = this.#openedMs
    const noteEnd = () => {
      this.#hasClosedWhileWaiting ??= this.#isStalled || gateway.queue.isDelayed
    }
    socket.once('end', noteEnd).once('close', noteEnd)
  }

  /** Notes that replies have left, or that input has arrived while no command was waiting. */
  noteProgress(): void {
    this.#hasStalledSinceEnd = this.hasGivenUp
    this.#waitingSinceMs = this.#clock.monotonic()
  }

  get #isStalled(): boolean {
    return this.#clock.monotonic() - this.#waitingSinceMs >= patienceMsMin
  }

  /**
   * Whether the client's writes must start no more. A client may close its side right after its last command, and still read.
   * That looks the same as a client that has timed out and writes a newer value elsewhere. So once the input has ended, writes
   * start only while the replies keep coming.
   */
  get hasGivenUp(): boolean {
    if (this.#hasClosedWhileWaiting === null) return false
    return this.#hasClosedWhileWaiting || this.#hasStalledSinceEnd || this.#isStalled
  }

  /** Whether the client can still be waiting for its replies. */
  get isConnected(): boolean {
    if (!this.socket.writable) return false
    if (!this.socket.readableEnded) return true
    return !this.#hasClosedWhileWaiting && !this.#gateway.admission.wasPaused()
  }

  get ageMs(): number {
    return this.#clock.monotonic() - this.#openedMs
  }

  /** Whether the client has logged in, or need not. Its access token may have become invalid since, which `authorize` checks. */
  get hasAuthenticated(): boolean {
    return this.credential !== null || !this.needsToken
  }

  get tokenName(): string | null {
    return this.#access.tokenName
  }

  /** What the client may do. Read it only after `authorize`. */
  get grant(): Grant {
    return this.#access.grant
  }

  /** The memory of the connection. It is a new hold after each login. */
  get memory(): Hold {
    return this.#access.memory
  }

  get subscriptionCount(): number {
    return this.subscriptions.subscribe.size + this.subscriptions.psubscribe.size
  }

  get scriptSender(): ScriptSender {
    const token =
      this.needsToken && this.credential !== null
        ? this.credential.hash.toString('base64', 0, tokenIdBytes)
        : anyToken
    return { token, connection: `${this.#nodeId} ${this.id}` }
  }

  /** Returns the name of the access token's own table among the shared tables. */
  table(kind: 'scripts' | 'cursors'): string {
    return `${kind} ${this.scriptSender.token}`
  }

  /** Returns the fields that describe the latest command in the audit log. */
  describe(): { protocol: 'redis'; command: string; database: number } {
    return { protocol: 'redis', command: this.command ?? 'NULL', database: this.database }
  }

  /** Discards the open transaction, and stops watching. */
  endTransaction(): void {
    this.transaction = null
    this.watched = null
  }

  /** Gives the connection the identity of an access token. Errors: ReplyError, and the earlier identity then stays. */
  logIn(user: string, password: string): void {
    const credential = credentialOf(password)
    const identity = this.#gateway.authenticator.identify(credential)
    if (isRejection(identity)) {
      if (identity.code === 'not_ready') throw new ReplyError(`LOADING ${identity.message}`)
      this.#recordRefusal(identity.name, identity)
    } else if (user !== 'default' && user !== identity.name) {
      const message = 'the user is not the name of the token'
      this.#recordRefusal(identity.name, { code: 'unauthenticated', message })
    } else return this.#useCredential(credential)
    throw new ReplyError('WRONGPASS invalid username-password pair or user is disabled.')
  }

  logOut(): void {
    this.#useCredential(null)
  }

  /** Checks the access token again, so a revocation applies to the next command. Errors: ReplyError. */
  authorize(role: Role, scope: Scope): void {
    const refusal = this.#access.reauthenticate() ?? this.#access.authorize(role, scope)
    if (refusal === null) {
      this.latestGrant = this.grant
      return
    }
    const why = asByteString(refusal.message)
    if (refusal.code === 'not_ready') throw new ReplyError(`LOADING ${why}`)
    if (this.credential === null) {
      const message = 'this needs a token: send it with AUTH'
      this.#recordRefusal(this.tokenName, { code: refusal.code, message })
      throw new ReplyError('NOAUTH Authentication required.')
    }
    this.#recordRefusal(this.tokenName, refusal)
    throw new ReplyError(`${refusal.code === 'forbidden' ? 'NOPERM' : 'NOAUTH'} ${why}`)
  }

  /** Writes the latest command to the audit log, with its outcome as an HTTP status. */
  auditAction(status: number): void {
    this.#gateway.audit.action(this, this.tokenName, status, {})
  }

  /** Returns the error for a command that has got no memory. */
  memoryShortage(): AnnealError {
    return overloaded(`requests hold ${this.#gateway.memory.used} bytes`)
  }

  /** Counts a command as `count` requests to the selected database. Call it after `authorize`. Errors: `rate_limited`. */
  charge(count: number): void {
    this.#access.charge(count)
    this.#gateway.countBucket(bucketOf(this.database), count)
  }

  /** Counts a command that uses no database. Call it after `authorize`. Errors: `rate_limited`. */
  chargeWithoutDatabase(): void {
    this.#access.charge(1)
  }

  /** See `Ticket.addCost`. */
  addCost(count: number): void {
    this.#access.addCost(count)
  }

  /** Returns a ticket for one request of this client. The caller must start and finish it. */
  ticket(operation: GatewayOperation): Ticket {
    return new Ticket(this.#gateway, this, operation)
  }

  /** Runs one request through the gateway. Errors: those of `work`, `Ticket.checkReady` and `Ticket.start`. */
  async admit<T>(
    operation: GatewayOperation,
    work: (ticket: Ticket) => T | Promise<T>
  ): Promise<T> {
    const ticket = this.ticket(operation)
    ticket.noteBucket(bucketOf(this.database))
    try {
      const starting = ticket.untilStarted()
      if (starting !== null) await starting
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

  #useCredential(credential: Credential | null): void {
    this.credential = credential
    this.#access = this.ticket('other')
  }

  #recordRefusal(tokenName: string | null, refusal: Pick<AnnealError, 'code' | 'message'>): void {
    const { audit, statistics } = this.#gateway
    audit.refusal(this, tokenName, refusal)
    statistics.countProblem(refusal.code)
  }
}
