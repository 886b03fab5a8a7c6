import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClientError } from '../../client/index.ts'
import { tlsFromEnvironment } from '../../client/tls.ts'
import { credentialsFor, tokenFromEnvironment } from '../../client/token.ts'
import { transportFor } from '../../client/transport.ts'
import { DecodeError } from '../../core/errors.ts'
import { directoryFormat } from '../../server/process/directory-format.ts'
import type { PartialClone } from '../../storage/leveldb/clone/partial-clone.ts'
import { RoundReader } from '../../storage/leveldb/clone/round-reader.ts'
import type { RoundHead } from '../../storage/leveldb/clone/send-round.ts'
import { failedExit, isTransientError } from '../common/exit.ts'
import { notify, type Terminal } from '../common/terminal.ts'

export interface Twin {
  readonly id: string
  readonly up: boolean
  /** Returns its URL, or null if this machine cannot reach it now. */
  reach(): Promise<string | null>
}

/** What the copies of the processes of a host share. */
export interface CopyContext {
  readonly terminal: Terminal
  readonly signal: AbortSignal
  /** Counts received bytes, and returns how many milliseconds the rate limit makes the caller wait. */
  charge(bytes: number): number
  /** Refuses a round that this node or its disk cannot take. */
  checkRound(head: RoundHead): Promise<void>
}

/** A twin that sends nothing for this long counts as unreachable. */
const silenceMsMax = 30_000
/** A twin from which tables have arrived is asked again for this long, because another one would have to send everything. */
const patienceMs = 60_000
/** After this many rounds in which the rest has not shrunk, the command says so. */
const idleRoundsMax = 10
/** A timer is too coarse for a shorter wait. The rate limit remembers the debt. */
const waitMsMin = 20
const unreached = 'it is down, or its advertised address does not lead to it from here'

/** Copies the files of the first twin that agrees, in rounds. */
export class TwinCopy {
  readonly id: string
  readonly clone: PartialClone
  readonly #context: CopyContext
  #hasBegun = false
  #least = { leftBytes: Infinity, roundsAgo: 0 }

  constructor(id: string, clone: PartialClone, context: CopyContext) {
    this.id = id
    this.clone = clone
    this.#context = context
  }

  /** Returns the head of the round that has brought a checkpoint. Errors: CliExit, AnnealClientError, a corruption. */
  async run(twins: readonly Twin[]): Promise<RoundHead> {
    const resumed = (await this.clone.tables()).length > 0 ? this.clone.source.node : null
    const isResumed = (twin: Twin) => twin.id === resumed
    const refusals: string[] = []
    for (const twin of twins.toSorted((a, b) => Number(isResumed(b)) - Number(isResumed(a)))) {
      try {
        return await this.#copyFrom(twin, isResumed(twin))
      } catch (thrown) {
        // The other twins would refuse the token too.
        if (!(thrown instanceof AnnealClientError) || [401, 403].includes(thrown.status))
          throw thrown
        if (this.#hasBegun)
          throw failedExit(`${twin.id}: ${thrown.message}. The same command resumes the copy`)
        const isOld = thrown.code === 'no_such_route'
        refusals.push(`${twin.id}: ${isOld ? 'its release cannot be cloned from' : thrown.message}`)
      }
    }
    for (const refusal of refusals) notify(this.#context.terminal, refusal)
    throw failedExit(
      `no twin can give ${this.id} its files now. Try again when one can, or start ${this.id} empty, and the other replicas fill it`
    )
  }

  async #copyFrom(twin: Twin, isResumed: boolean): Promise<RoundHead> {
    const { terminal, signal } = this.#context
    let url: string | null = null
    let failed = { atMs: 0, leftBytes: -1 }
    for (;;) {
      try {
        url ??= await twin.reach()
        if (url === null) throw AnnealClientError.unreachable(twin.id, unreached)
        const head = await this.#round(twin.id, url)
        if (head !== null) return head
      } catch (thrown) {
        signal.throwIfAborted()
        if (thrown instanceof DecodeError) throw failedExit(`${url}: ${thrown.message}`)
        if (!(this.#hasBegun || isResumed) || !isTransientError(thrown)) throw thrown
        // The patience begins anew whenever the copy has advanced.
        const { leftBytes } = this.#least
        if (failed.leftBytes !== leftBytes) {
          failed = { atMs: performance.now(), leftBytes }
          notify(terminal, `${thrown.message}; trying again for a minute`)
        }
        if (performance.now() > failed.atMs + patienceMs) throw thrown
        await sleep(1000, null, { signal })
      }
    }
  }

  /** Returns the head of the round if it was the last, and else null. */
  async #round(twin: string, url: string): Promise<RoundHead | null> {
    const { clone } = this
    const { terminal, checkRound } = this.#context
    const chunks = this.#request(url)
    try {
      const round = new RoundReader(chunks)
      const head = await round.head()
      if (head.opening !== clone.source.opening && (await clone.tables()).length > 0) {
        const why = twin === clone.source.node ? 'has started again' : 'is another source'
        notify(terminal, `${twin} ${why}, so the copy for ${this.id} begins anew`)
        this.#least.leftBytes = Infinity
      }
      this.#hasBegun = true
      await clone.beginRound(twin, head)
      await checkRound(head)
      this.#noteRest(twin)
      return (await clone.receive(round)) ? head : null
    } finally {
      await chunks.return()
    }
  }

  /** The copy ends only if it is faster than the twin's compactions, which replace tables that have arrived. */
  #noteRest(twin: string): void {
    const { leftBytes } = this.clone
    if (leftBytes < this.#least.leftBytes) this.#least = { leftBytes, roundsAgo: 0 }
    else if (++this.#least.roundsAgo % idleRoundsMax === 0) {
      notify(
        this.#context.terminal,
        `the rest does not shrink, because ${twin} rewrites its files as fast as they are copied. Raise --rate, lower the load of writes, or start ${this.id} empty`
      )
    }
  }

  /** Asks for a round, and yields its bytes at the allowed rate. Errors: AnnealClientError. */
  async *#request(url: string): AsyncGenerator<Uint8Array, void> {
    const { terminal, signal, charge } = this.#context
    const tables = (await this.clone.tables()).join()
    const { opening } = this.clone.source
    const body = JSON.stringify({ receiver: this.id, format: directoryFormat, opening, tables })
    const silence = new AbortController()
    let isListening = true
    const timer = setTimeout(() => {
      if (isListening) silence.abort(new Error('it has stopped sending'))
    }, silenceMsMax)
    try {
      const send = transportFor(tlsFromEnvironment(terminal.env))
      const answer = await send(`${url}/admin/clone`, {
        method: 'POST',
        headers: credentialsFor(tokenFromEnvironment(terminal.env))(),
        body: Buffer.from(body),
        signal: AbortSignal.any([signal, silence.signal]),
        isStream: true
      })
      if (answer.chunks === undefined)
        throw AnnealClientError.fromAnswer(url, answer.status, Buffer.from(answer.body).toString())
      for await (const chunk of answer.chunks) {
        isListening = false
        const waitMs = charge(chunk.length)
        if (waitMs >= waitMsMin) await sleep(waitMs, null, { signal })
        yield chunk
        isListening = true
        timer.refresh()
      }
    } catch (thrown) {
      if (thrown instanceof AnnealClientError) throw thrown
      throw AnnealClientError.unreachable(url, silence.signal.reason ?? thrown)
    } finally {
      clearTimeout(timer)
    }
  }
}
