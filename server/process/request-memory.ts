import { AnnealError } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { inFlightBytesOf } from '../config/object-bytes.ts'
import type { Config } from '../config/schema.ts'
import { FairShare, type Hold } from './fair-share.ts'
import type { Party } from './party-usage.ts'

/** A transfer that makes no progress for this long gives way when memory is short. */
const stalledMs = 1000
export const thisNode: Party = { group: '(this node)', address: '' }

/**
 * The memory of requests in flight, in bytes of values. Each request reserves bytes before it holds them.
 *
 * A request waits only for the pools below its own, so nodes cannot wait for each other in a circle. With one pool, the
 * clients of two nodes could fill both, and each write would wait for room on the other node.
 */
export class RequestMemory {
  /** Bodies, responses, and the objects of the reads and writes that this node coordinates for its clients. */
  readonly clients: FairShare
  /** Writes that this node coordinates or relays for a peer. They wait for replicas. */
  readonly forwarded: FairShare
  /** The values of the rounds that this node proposes. They wait for replicas. */
  readonly rounds: FairShare
  /** Objects that this node stores or sends as a replica. They wait only for the disk and the link. */
  readonly replica: FairShare

  constructor(config: Pick<Config, 'limits' | 'storage'>, clock: Clock, timers: Timers) {
    const bytes = inFlightBytesOf(config)
    const pool = (limit: number, reserve: number) =>
      new FairShare(
        { limit, reserve, patienceMs: stalledMs, ownPatienceMs: stalledMs },
        clock,
        timers
      )
    this.clients = pool(bytes, bytes)
    this.forwarded = pool(bytes / 2, bytes / 4)
    this.rounds = pool(bytes, bytes / 4)
    this.replica = pool(bytes / 2, bytes / 4)
  }

  /** Returns an empty hold for a step of a request, or for this node's own work if there is no request. */
  partOf(request: Hold | undefined): Hold {
    return request?.part() ?? this.clients.hold(thisNode)
  }
}

const transferMsMax = 60_000

/**
 * What the default timeout of a request allows for the size of its object: a second for each MiB after the first.
 * Large requests take turns, so this includes the wait for a few others.
 */
export function transferMs(bytes: number): number {
  return Math.min(1000 * Math.max(0, Math.floor(bytes / mebi) - 1), transferMsMax)
}

/** The error of a request that has waited for memory in vain. */
export function outOfMemory(bytes: number): AnnealError {
  const message = `a node is overloaded: it had no room for ${bytes} bytes in time; try again in a second, or raise limits.maxInFlightBytes, which is a share of storage.memory unless it is set`
  return new AnnealError('overloaded', message, { stored: false })
}
