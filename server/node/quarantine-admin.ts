import { equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Quarantined } from '../../storage/rows/quarantine-store.ts'
import type { Write } from '../../storage/versions/apply-write.ts'
import { hashContent, isLive, type Version } from '../../storage/versions/version.ts'
import { emptyVector } from '../../storage/versions/version-vector.ts'
import { etagOf } from '../requests/data-service.ts'
import type { Requests } from '../requests/open-requests.ts'
import type { NodeCore } from './open-core.ts'
import type { Replica } from './open-replica.ts'

type QuarantineParts = NodeCore & Replica & Requests

/** A quarantined version as the admin API shows it. */
export type QuarantineEntry = ReturnType<typeof describe>

/** What an operator can do about versions that came up again after they had been done away with. */
export class QuarantineAdmin {
  readonly #options: QuarantineParts
  readonly #restoring = new Map<string, Promise<void>>()

  constructor(options: QuarantineParts) {
    this.#options = options
  }

  /** Up to `limit`, in the order of their ids, after the one given. */
  async list(limit: number, after = ''): Promise<readonly QuarantineEntry[]> {
    const entries = await this.#options.quarantine.list(limit, after)
    return entries.map((entry) => describe(entry, this.#options.selfId))
  }

  /**
   * Writes the value anew, as a blind write of now, so that it lives everywhere again, beside whatever the key has, unless
   * the key has it already; then lets the entry go. Whoever asks for one that is being restored is given what comes of that,
   * and it is written once.
   *
   * Errors: `not_found`; `bad_request` where it has expired meanwhile; `precondition_failed` where it would replace what was
   * written since; `disk_full`; those of the coordinators.
   */
  restore(id: string): Promise<void> {
    const running = this.#restoring.get(id)
    if (running !== undefined) return running
    const begun = this.#restore(id).finally(() => this.#restoring.delete(id))
    this.#restoring.set(id, begun)
    return begun
  }

  async #restore(id: string): Promise<void> {
    const { quarantine, writes, clock, config, disk } = this.#options
    const { w } = config.replication
    const timeoutMs = config.http.defaultTimeoutMs
    const entry = quarantine.get(id)
    if (entry === null) throw this.#nothing(id)
    const wantedMs = clock.monotonic()
    const write = writeOf(entry, clock.now())
    // A value that was written anew while its entry stays on disk would be restored once more.
    disk?.checkRoom()
    if (!(await this.#livesAgain(entry))) {
      const options = { w, timeoutMs, wantedMs, sloppy: false, returnObject: false }
      await writes.write(entry.key, write, options)
    }
    await this.#drop(id)
  }

  /**
   * Whether the key has this value already, and for as long, as where another node that had set it aside, too, was asked
   * first: written once more it would stand beside itself.
   *
   * Errors: `precondition_failed` where the latest write wins and the value would take the place of what was written since.
   */
  async #livesAgain({ id, key, version }: Quarantined): Promise<boolean> {
    const { reads, modeOf, expiryMsOf, config } = this.#options
    const timeoutMs = config.http.defaultTimeoutMs
    const read = { r: 'quorum', timeoutMs, sloppy: false, atLeast: null } as const
    const { versions } = await reads.read(key, read)
    const expiryMs = expiryMsOf(key)
    const living = versions.filter((one) => isLive(one, expiryMs))
    if (living.some((one) => standsFor(one, version))) return true
    if (modeOf(key) !== 'lww' || living.length === 0) return false
    throw new AnnealError(
      'precondition_failed',
      `${Buffer.from(key.key)} has a value again, and in its bucket the latest write wins: delete that value first if ${id} is to take its place, or drop ${id}`
    )
  }

  /** Errors: `not_found`, `disk_full`. */
  async drop(id: string): Promise<void> {
    if (!(await this.#drop(id))) throw this.#nothing(id)
  }

  #drop(id: string): Promise<boolean> {
    const { quarantine, disk } = this.#options
    const gone = quarantine.drop(id)
    return disk?.unlessFull(gone) ?? gone
  }

  #nothing(id: string): AnnealError {
    return new AnnealError(
      'not_found',
      `node ${this.#options.selfId} has nothing in quarantine under the id ${JSON.stringify(id)}: GET /admin/quarantine lists what there is`
    )
  }
}

/** Whether nothing but their times tells the two values apart, and the one that lives expires no sooner. */
function standsFor(living: Version, other: Version): boolean {
  const { dot, timeMs, expiresAtMs, contentHash } = living
  const lastsAsLong =
    expiresAtMs === 0 || (other.expiresAtMs !== 0 && expiresAtMs >= other.expiresAtMs)
  return lastsAsLong && equalBytes(hashContent(dot, { ...other, timeMs, expiresAtMs }), contentHash)
}

function writeOf({ version }: Quarantined, nowMs: number): Write {
  const { contentType, meta, expiresAtMs, value } = version
  if (expiresAtMs !== 0 && expiresAtMs <= nowMs) {
    throw new AnnealError(
      'bad_request',
      'the value has expired meanwhile: all that is left is to drop it'
    )
  }
  return {
    value,
    contentType,
    meta,
    ttlMs: expiresAtMs === 0 ? 0 : expiresAtMs - nowMs,
    context: emptyVector,
    contextTimeMs: 0,
    coversAllHeld: false
  }
}

function describe({ id, key, version, reason, from, sinceMs }: Quarantined, node: string) {
  return {
    id,
    bucket: Buffer.from(key.bucket).toString(),
    key: Buffer.from(key.key).toString(),
    node,
    from,
    since: new Date(sinceMs).toISOString(),
    reason,
    etag: etagOf(version),
    tombstone: version.tombstone,
    bytes: version.size,
    lastModified: new Date(version.timeMs).toISOString()
  }
}
