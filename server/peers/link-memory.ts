import { batchBytesMax, inlineValueBytesMax } from '../../core/limits.ts'
import type { TimerHandle, Timers } from '../../core/ports.ts'
import { bytesOfValues } from '../../storage/versions/write.ts'
import type { FairShare, Hold } from '../process/fair-share.ts'
import type { Party } from '../process/party-usage.ts'
import type { RequestMemory } from '../process/request-memory.ts'
import type { Request, ReserveRequest } from './codec/frames.ts'

/** The longest time for which a peer can make this node keep a reservation. */
const waitMsMax = 120_000

/** The bytes of values that a request brings. Repair and backup bound their own messages. */
function carriedBytes(request: Request): number {
  if (request.kind === 'coordinate') return bytesOfValues(request)
  return 'object' in request ? request.object.length : 0
}

function isForwarded({ kind }: Request): boolean {
  return kind === 'coordinate' || kind === 'relay' || kind === 'propose'
}

/** How long a peer may wait for memory, so that its refusal arrives before the request times out. */
export function peerWaitMs(timeoutMs: number): number {
  return Math.min(Math.max(0, Math.floor(timeoutMs * 0.9)), waitMsMax)
}

/** The request that must be granted before this one is sent; null if this one is small. */
export function reservationFor(request: Request, timeoutMs: number): ReserveRequest | null {
  const bytes = carriedBytes(request)
  if (bytes <= batchBytesMax) return null
  return {
    kind: 'reserve',
    bytes,
    isForwarded: isForwarded(request),
    waitMs: peerWaitMs(timeoutMs)
  }
}

interface Grant {
  readonly request: ReserveRequest
  readonly hold: Hold
  readonly expiry: TimerHandle
  /** False while the reservation waits for memory. */
  isGranted: boolean
}

/**
 * The memory of the requests on one incoming link. A peer asks before it sends a large request, so a request that waits
 * does not block the stream and stays in the memory of its sender.
 */
export class LinkMemory {
  readonly #memory: RequestMemory
  readonly #party: Party
  readonly #timers: Timers
  /** The reservations whose request has not arrived. */
  readonly #grants = new Set<Grant>()

  constructor(memory: RequestMemory, peer: string, timers: Timers) {
    this.#memory = memory
    this.#party = { group: peer, address: '' }
    this.#timers = timers
  }

  /** Resolves with whether the memory is reserved. A reservation may be evicted if its request is late. */
  async grant(request: ReserveRequest): Promise<boolean> {
    const hold = this.#poolOf(request.isForwarded).hold(this.#party)
    const waitMs = Math.min(request.waitMs, waitMsMax)
    const expiry = this.#timers.set(() => this.#drop(grant), waitMs)
    const grant: Grant = { request, hold, expiry, isGranted: false }
    this.#grants.add(grant)
    if (!(await hold.reserve(request.bytes, waitMs))) return false
    grant.isGranted = true
    hold.waitForClient(() => {})
    return true
  }

  /** Returns the hold for a request that has arrived, or null if there is no room for its values. */
  holdFor(request: Request): Hold | null {
    const bytes = carriedBytes(request)
    const isFor = ({ isGranted, request: reserved }: Grant) =>
      isGranted && reserved.bytes === bytes && reserved.isForwarded === isForwarded(request)
    const grant = bytes > batchBytesMax && this.#grants.values().find(isFor)
    if (grant) {
      this.#drop(grant)
      // A grant that was evicted is honoured too. Otherwise a slow link would have carried the request in vain.
      grant.hold.resize(bytes)
      return grant.hold
    }
    const hold = this.#poolOf(isForwarded(request)).hold(this.#party)
    return bytes <= inlineValueBytesMax || hold.tryKeep(bytes) ? hold : null
  }

  close(): void {
    for (const grant of this.#grants) this.#drop(grant)
  }

  #drop(grant: Grant): void {
    this.#grants.delete(grant)
    this.#timers.clear(grant.expiry)
    grant.hold.release()
  }

  #poolOf(isForwarded: boolean): FairShare {
    return isForwarded ? this.#memory.forwarded : this.#memory.replica
  }
}
