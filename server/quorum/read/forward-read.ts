/** The sender of the request that passes a whole read to a replica (docs/decisions/0099-one-message.md). */

import { tryDecode } from '../../../core/errors.ts'
import { noteWait } from '../../../core/trace.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { preferredFirst } from '../preferred-replicas.ts'
import type { KeyRead, KeyReadResult } from './key-read.ts'

/** The least time that a replica gets before this node reads without it. */
const patienceMsMin = 100

/** Returns the replica of this region that should coordinate a read, or undefined if this node should. */
export function chooseReader(context: CoordinatorContext, key: ObjectKey) {
  const { selfId, cluster, peers, slowPeers, hintStore } = context
  const replicas = context.replicasOf(key)
  if (replicas.includes(selfId)) return undefined
  // The replica may be cut off from a holder of hints that this node can reach.
  const partition = context.partitionOf(key)
  const hasHints = (id: string) =>
    hintStore.places.periodOf(id, partition) !== null ||
    peers.reportedHintHolders(id, partition).length > 0
  if (replicas.some(hasHints)) return undefined
  const isFit = (id: string) => peers.isUp(id) && !cluster.isFar(id) && !slowPeers.has(id)
  return preferredFirst(context, replicas.filter(isFit))[0]
}

/**
 * Lets a replica coordinate a read. Resolves with null if it fails or is slow, whatever the cause, and if it needed fallbacks:
 * it may be cut off from replicas that this node can reach.
 */
export async function forwardRead(
  { peers, slowPeers, clock, deadlines }: CoordinatorContext,
  reader: string,
  { key, r, sloppy, timeoutMs, trace }: KeyRead
): Promise<KeyReadResult | null> {
  const request = {
    kind: 'coordinateRead',
    bucket: key.bucket,
    key: key.key,
    readQuorum: String(r),
    sloppy,
    timeoutMs: Math.ceil(timeoutMs)
  } as const
  const sentMs = clock.monotonic()
  const reading = peers.ask(reader, 'small', request, timeoutMs, { trace }).then((outcome) => {
    // Late answers count too. Otherwise the estimate could not follow a rising load.
    if (outcome.kind === 'readCoordinated') slowPeers.reading.observe(clock.monotonic() - sentMs)
    return outcome
  })
  const patienceMs = Math.min(timeoutMs / 3, Math.max(patienceMsMin, 2 * slowPeers.reading.boundMs))
  noteWait(trace, reader)
  const outcome = await withTimeLimit(deadlines, patienceMs, reading)
  if (outcome === tooLate) slowPeers.add(reader)
  if (outcome === tooLate || outcome.kind !== 'readCoordinated' || outcome.isSloppy) return null
  return tryDecode(() => ({
    ...outcome,
    versions: outcome.object.length === 0 ? [] : decodeForeignObject(outcome.object)
  }))
}
