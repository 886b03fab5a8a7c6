import { timingSafeEqual } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { AnnealError, messageOf } from '../../core/errors.ts'
import type { Clock, Log } from '../../core/ports.ts'
import { registerSecret, shownSecretFile } from '../../core/redaction.ts'
import { utf8Text } from '../../core/typed-text.ts'
import { isUnexpandedVariable } from '../config/guessable-secret.ts'
import { hashOfToken } from './credential.ts'

const rereadMs = 250
const fileBytesMax = 4096
const tokenPattern = /^[!-~]{16,}$/

/** Returns the hashes of the root tokens at a start. Errors: AnnealError if the file is unusable. */
export function readRootTokens(path: string): readonly Buffer[] {
  try {
    return readHashes(path)
  } catch (thrown) {
    const problem = `cannot use http.auth.rootTokenFile: ${messageOf(thrown).replaceAll(path, shownSecretFile(path))}`
    throw new AnnealError('internal', `${problem}; create it with: openssl rand -hex 32 > FILE`)
  }
}

/**
 * The root tokens, one on each line of a file. A request reads the file again if the last read is older than a quarter
 * of a second, so a change needs neither a signal nor a timer. A broken file leaves the old tokens in force.
 */
export class RootTokens {
  readonly #path: string
  readonly #clock: Clock
  readonly #log: Log
  #hashes: readonly Buffer[]
  #readMs: number
  #problem: string | null = null

  /** Errors: AnnealError if the file is unusable. */
  constructor(path: string, clock: Clock, log: Log) {
    this.#path = path
    this.#clock = clock
    this.#log = log
    this.#readMs = clock.monotonic()
    this.#hashes = readRootTokens(path)
  }

  get isBroken(): boolean {
    this.#refresh()
    return this.#problem !== null
  }

  has(hash: Buffer): boolean {
    this.#refresh()
    return this.#hashes.some((known) => timingSafeEqual(known, hash))
  }

  #refresh(): void {
    const nowMs = this.#clock.monotonic()
    if (nowMs - this.#readMs < rereadMs) return
    this.#readMs = nowMs
    try {
      const hashes = readHashes(this.#path)
      if (this.#problem !== null || !Buffer.concat(hashes).equals(Buffer.concat(this.#hashes))) {
        this.#log.info({ file: this.#path, count: hashes.length }, 'read the root token again')
      }
      this.#hashes = hashes
      this.#problem = null
    } catch (thrown) {
      const reason = messageOf(thrown)
      if (reason === this.#problem) return
      this.#problem = reason
      this.#log.error({ reason }, 'cannot read the root token: the previous one stays in use')
    }
  }
}

/** Reads the root tokens and returns their hashes. An error never quotes the content of the file. */
function readHashes(path: string): Buffer[] {
  const stats = statSync(path)
  // Reading a pipe would block the node.
  if (!stats.isFile() || stats.size > fileBytesMax) {
    throw new Error(`${path} is not a regular file of at most ${fileBytesMax} bytes`)
  }
  const lines = utf8Text(readFileSync(path))?.split(/[\r\n]/)
  if (lines === undefined) throw new Error(`${path} is not UTF-8 text: save it in that encoding`)
  const tokens = lines.map((line) => line.trim()).filter((line) => line !== '')
  if (tokens.some(isUnexpandedVariable)) {
    throw new Error(`${path} holds a variable that was not expanded, instead of a token`)
  }
  if (tokens.length > 0 && tokens.every((token) => tokenPattern.test(token))) {
    for (const token of tokens) registerSecret(token)
    return tokens.map(hashOfToken)
  }
  throw new Error(`${path} must hold a token of at least 16 ASCII characters without spaces`)
}
