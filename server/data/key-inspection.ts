import { toHex } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { isoTime, optionalIsoTime } from '../../core/wording.ts'
import { leafOf } from '../../ring/ring-position.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { decodeObject } from '../../storage/versions/object-codec.ts'
import { lastModifiedMs } from '../../storage/versions/timestamp.ts'
import { hashObject, type Version } from '../../storage/versions/version.ts'
import { formatDot } from '../../storage/versions/version-vector.ts'
import type { Outcome } from '../peers/link-requests.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { etagOf } from './data-request.ts'

const timeoutMs = 2000

/** Reports what each replica holds for a key, unmerged. */
export async function inspectKey(context: CoordinatorContext, key: ObjectKey, localOnly: boolean) {
  const { selfId, cluster, local, peers } = context
  const request = { kind: 'inspect', bucket: key.bucket, key: key.key } as const
  const inspect = async (node: string) => {
    const outcome = await (node === selfId
      ? local.inspect(key)
      : peers.ask(node, 'small', request, timeoutMs))
    return { node, digest: null, versions: [], ...describeRow(outcome, context.clock.now()) }
  }
  const partition = context.partitionOf(key)
  const { ring } = cluster
  const nodes = localOnly ? [selfId] : [...ring.replicas(partition), ...ring.pending(partition)]
  return {
    partition,
    leaf: leafOf(key.ringPosition, ring.partitions, leavesPerPartition),
    replicas: await Promise.all(nodes.map(inspect))
  }
}

function describeRow(outcome: Outcome, nowMs: number) {
  if (outcome.kind !== 'inspected') return { state: 'unreachable' } as const
  if (outcome.state === 'missing') return { state: 'missing' } as const
  if (outcome.state !== 'ok') return { state: 'damaged' } as const
  try {
    const versions = decodeObject(outcome.object)
    const digest = toHex(hashObject(versions))
    return {
      state: 'ok',
      digest,
      versions: versions.map((one) => describeVersion(one, nowMs))
    } as const
  } catch (thrown) {
    if (thrown instanceof DecodeError) return { state: 'damaged' } as const
    throw thrown
  }
}

function describeVersion(version: Version, nowMs: number) {
  const { tombstone, timeMs, expiresAtMs, size, dot, acceptance } = version
  return {
    etag: etagOf(version),
    dot: formatDot(dot),
    tombstone,
    lastModified: isoTime(lastModifiedMs(timeMs, nowMs)),
    expires: optionalIsoTime(expiresAtMs),
    bytes: size,
    ...(acceptance && { ballot: acceptance.ballot, revision: String(acceptance.revision) })
  }
}
