import fc from 'fast-check'
import { equalBytes } from '../../../core/bytes.ts'
import { errorStatus } from '../../../core/errors.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import {
  type ClusterMetadata,
  emptyMetadata,
  mergeMetadata,
  metadataKind,
  validateMetadata
} from '../../../server/cluster/cluster-metadata.ts'
import {
  createGreeting,
  decodeHandshake,
  encodeHandshake
} from '../../../server/peers/codec/handshake-codec.ts'
import { clusterId, documents, foundedRing, layoutOf, memberOf } from '../../ring/arbitraries.ts'
import { anyBodies, framesOf } from '../../server/peers/codec/bodies.ts'
import { batchOf, decodeLinkMessage } from '../../server/peers/codec/link-messages.ts'
import { mutateFields } from './field-mutations.ts'
import { attempt, type FuzzTarget, mustHold, type Verdict } from './fuzz-target.ts'
import { mostlySmall, sample } from './samples.ts'

/** Messages of frames, with bodies of every kind. */
export function framesTarget(seed: string): FuzzTarget {
  const messages = fc.array(framesOf(anyBodies), { maxLength: 4 })
  const corpus = mostlySmall(sample(messages, seed, 300).map(batchOf))
  const run = (input: Buffer): Verdict => {
    const frames = attempt(() => decodeLinkMessage(input), 'decode error')
    if (!frames.ok) return 'refused'
    const once = batchOf(frames.value)
    const twice = batchOf(decodeLinkMessage(once))
    mustHold(equalBytes(once, twice), 'a round trip preserves frames')
    for (const { body } of frames.value) {
      if (body.kind !== 'failure' || body.code === 'epoch') continue
      mustHold(Object.hasOwn(errorStatus, body.code), 'failures have codes out of a closed set')
    }
    return 'accepted'
  }
  return { name: 'frames', corpus, donors: corpus, mutate: mutateFields, run }
}

const bytes = fc.uint8Array({ maxLength: 40 })
const text = fc.string({ maxLength: 12 })
const greetings = fc
  .record({
    protocolVersion: fc.nat({ max: 3 }),
    featureLevel: fc.nat({ max: 3 }),
    featureLevelMax: fc.nat({ max: 3 }),
    clusterName: text,
    partitions: fc.constantFrom(1, 256, 65536),
    replicas: text,
    nodeId: text,
    release: text,
    nonce: bytes,
    process: bytes
  })
  .map(createGreeting)
const steps = fc.oneof(
  greetings.map((value) => ({ case: 'hello' as const, value })),
  fc
    .record({ hello: greetings, proof: bytes })
    .map((value) => ({ case: 'welcome' as const, value })),
  fc.record({ proof: bytes }).map((value) => ({ case: 'proof' as const, value })),
  fc.record({ clockMs: fc.nat() }).map((value) => ({ case: 'accepted' as const, value })),
  fc.record({ code: text, detail: text }).map((value) => ({ case: 'refused' as const, value }))
)

/** Handshake messages, whose sender is not authenticated. */
export function handshakeTarget(seed: string): FuzzTarget {
  const corpus = mostlySmall(
    sample(steps, seed, 200).map((step) => Buffer.from(encodeHandshake(step)))
  )
  const frames = framesTarget(seed).corpus
  const run = (input: Buffer): Verdict => {
    const step = attempt(() => decodeHandshake(input), 'decode error')
    if (!step.ok) return 'refused'
    const once = encodeHandshake(step.value)
    const twice = encodeHandshake(decodeHandshake(once))
    mustHold(equalBytes(once, twice), 'a round trip preserves a handshake')
    return 'accepted'
  }
  return { name: 'handshake', corpus, donors: frames, mutate: mutateFields, run }
}

const known: ClusterMetadata = {
  ...emptyMetadata,
  members: new Map(['a', 'b', 'c'].map((id) => [id, memberOf(id, { version: 2, zone: id })])),
  id: clusterId,
  // A layout's id determines its members, so no generated layout may share this one.
  layouts: [layoutOf(0, ['a', 'b', 'c'], { id: 'the known layout' })]
}
const ringOptions = { partitions: 16, replication: withoutRegions(3) } as const
const largestRing = 12

/** The record of the cluster metadata. */
export function metadataTarget(seed: string): FuzzTarget {
  const corpus = mostlySmall(sample(documents, seed, 300).map(bytesOf))
  const run = (input: Buffer): Verdict => {
    const metadata = attempt(() => metadataKind.decode(input, ''), 'decode error')
    if (!metadata.ok) return 'refused'
    checkMetadata(metadata.value)
    return 'accepted'
  }
  return { name: 'metadata', corpus, donors: corpus, mutate: mutateFields, run }
}

function bytesOf(metadata: ClusterMetadata): Buffer {
  return Buffer.from(metadataKind.encode(metadata))
}

function checkMetadata(metadata: ClusterMetadata): void {
  validateMetadata(metadata)
  const encoded = bytesOf(metadata)
  const again = metadataKind.decode(encoded, '')
  mustHold(equalBytes(bytesOf(again), encoded), 'metadata keeps its bytes on the way')
  // A node merges only the metadata of its own cluster.
  const ours = { ...known, id: metadata.id, layouts: metadata.id === null ? [] : known.layouts }
  const merged = mergeMetadata(ours, metadata)
  validateMetadata(merged)
  const other = mergeMetadata(metadata, ours)
  mustHold(equalBytes(bytesOf(merged), bytesOf(other)), 'merging is commutative')
  mustHold(mergeMetadata(merged, metadata) === merged, 'merging is idempotent')
  if (merged.members.size > largestRing) return
  // Founding refuses a host whose members name different zones, so each member gets a host of its own.
  const found = ({ members }: ClusterMetadata) =>
    foundedRing(
      members.values().map((member) => ({ ...member, host: member.id })),
      ringOptions
    )
  const ring = found(merged)
  const { epoch } = found(other)
  mustHold(ring.epoch === epoch, 'nodes that heard the same agree on the ring')
  for (let partition = 0; partition < ring.partitions; partition++) {
    const replicas = ring.replicas(partition)
    mustHold(
      replicas.every((id) => merged.members.has(id)) &&
        replicas.length === Math.min(3, ring.memberIds.length),
      'every partition is held by members, by as many as are wanted'
    )
  }
}
