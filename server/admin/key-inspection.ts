import { latin1Bytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { keyText } from '../../core/key-text.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import { isoTime, optionalIsoTime } from '../../core/wording.ts'
import type { KnownReports } from '../../repair/tombstones/known-reports.ts'
import { leafOf, partitionOf } from '../../ring/ring-position.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { StoredIntent } from '../../storage/versions/acceptance.ts'
import { decodeObject } from '../../storage/versions/object-codec.ts'
import { lastModifiedMs } from '../../storage/versions/timestamp.ts'
import { hashObject, type Version } from '../../storage/versions/version.ts'
import {
  type Actor,
  condensed,
  epochOf,
  formatDot,
  incarnationOf
} from '../../storage/versions/version-vector.ts'
import { decodeIntent } from '../atomic/intent-codec.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { etagOf } from '../data/data-request.ts'
import type { Peers } from '../peers/peers.ts'
import type { Outcome } from '../peers/requests.ts'
import type { LocalReplica } from '../replica/local-replica.ts'

interface InspectedNode {
  readonly selfId: string
  readonly cluster: Pick<ClusterState, 'ring'>
  readonly replica: {
    readonly local: Pick<LocalReplica, 'inspect'>
    readonly watermarks: { readonly reports: Pick<KnownReports, 'table'> }
  }
  readonly peers: Pick<Peers, 'ask'>
  readonly clock: Clock
}

/** Names the member that has written with an actor. */
type WriterOf = (actor: Actor) => string

const timeoutMs = 2000

/** Reports what each replica holds for a key, unmerged. */
export async function inspectKey(
  { selfId, cluster, replica, peers, clock }: InspectedNode,
  key: ObjectKey,
  asked: 'all' | 'local'
) {
  const request = { kind: 'inspect', bucket: key.bucket, key: key.key } as const
  const writerOf: WriterOf = (actor) => {
    const incarnation = incarnationOf(actor)
    return (
      replica.watermarks.reports.table.get(incarnation)?.member ?? latin1Bytes(incarnation).toHex()
    )
  }
  const inspect = async (node: string) => {
    const outcome = await (node === selfId
      ? replica.local.inspect(key)
      : peers.ask(node, 'small', request, timeoutMs))
    return { node, digest: null, versions: [], ...describeRow(outcome, clock.now(), writerOf) }
  }
  const { ring } = cluster
  const partition = partitionOf(key.ringPosition, ring.partitions)
  const nodes =
    asked === 'local' ? [selfId] : [...ring.replicas(partition), ...ring.pending(partition)]
  return {
    token: key.ringPosition.toHex(),
    partition,
    leaf: leafOf(key.ringPosition, ring.partitions, leavesPerPartition),
    replicas: await Promise.all(nodes.map(inspect))
  }
}

function describeRow(outcome: Outcome<'inspect'>, nowMs: number, writerOf: WriterOf) {
  if (outcome.kind !== 'inspected') return { state: 'unreachable' } as const
  if (outcome.state === 'missing') return { state: 'missing' } as const
  if (outcome.state !== 'ok') return { state: 'damaged' } as const
  try {
    const versions = decodeObject(outcome.object)
    const digest = hashObject(versions).toHex()
    return {
      state: 'ok',
      digest,
      versions: versions.map((one) => describeVersion(one, nowMs, writerOf))
    } as const
  } catch (thrown) {
    if (thrown instanceof DecodeError) return { state: 'damaged' } as const
    throw thrown
  }
}

function describeVersion(version: Version, nowMs: number, writerOf: WriterOf) {
  const { tombstone, timeMs, expiresAtMs, size, dot, causalContext, acceptance } = version
  return {
    etag: etagOf(version),
    dot: formatDot(dot),
    write: { node: writerOf(dot.actor), counter: dot.counter },
    supersedes: [...condensed(causalContext)].map(([actor, last]) => ({
      node: writerOf(actor),
      first: epochOf(actor),
      last
    })),
    tombstone,
    lastModified: isoTime(lastModifiedMs(timeMs, nowMs)),
    expires: optionalIsoTime(expiresAtMs),
    bytes: size,
    ...(acceptance && { ballot: acceptance.ballot, revision: etagOf(version) }),
    ...(acceptance?.intent && { intent: describeIntent(acceptance.intent) })
  }
}

/** Only the anchor knows whether the transaction has committed. The value of an intent is not shown. */
function describeIntent({ bytes, sinceMs }: StoredIntent) {
  const { anchor, transaction, others, committed, next } = decodeIntent(bytes)
  return {
    anchor: keyText(anchor),
    transaction: String(transaction),
    otherKeys: others.map(keyText),
    committed: committed !== null,
    op:
      next === undefined
        ? ('check' as const)
        : next === null
          ? ('delete' as const)
          : ('put' as const),
    bytes: next?.bytes.length ?? 0,
    since: isoTime(sinceMs)
  }
}
