import type { Greeting } from './wire/handshake-codec.ts'

/**
 * The versions of the peer protocol that this program speaks. Two nodes speak the latest one that both know.
 *
 * - 3: release 0.1
 * - 4: development builds of release 0.2
 * - 5: release 0.2
 *
 * docs/internals/peer-protocol.md says when to raise which.
 */
export const spokenVersions = { protocolVersion: 3, latestProtocolVersion: 5 } as const

/** The first version with ids of clusters, with buckets apart from the cluster document, and with contexts of heads alone. */
export const versionOfRelease02 = 4

/** The first version whose anti-entropy messages are protobuf. Older peers cannot hold a session with this node. */
export const protobufRepairVersion = 5

/** From `protocolVersion` to `latestProtocolVersion`, which release 0.1 leaves out: it speaks one version. */
export type VersionRange = Pick<Greeting, 'protocolVersion' | 'latestProtocolVersion'>

/** The version that two nodes speak with each other; null where they have none in common. */
export function agreedVersion(a: VersionRange, b: VersionRange): number | null {
  const latest = Math.min(latestOf(a), latestOf(b))
  return latest >= Math.max(a.protocolVersion, b.protocolVersion) ? latest : null
}

/** For a refusal: which node speaks what, and which of the two has to be upgraded. */
export function describeGap(a: Greeting, b: Greeting): string {
  const older = latestOf(a) < latestOf(b) ? a : b
  return `${describe(a)}, ${describe(b)}: upgrade node ${older.nodeId} to a release between the two first`
}

function describe(greeting: Greeting): string {
  const { nodeId, release, protocolVersion: oldest } = greeting
  const latest = latestOf(greeting)
  const versions = latest === oldest ? `version ${oldest}` : `versions ${oldest} to ${latest}`
  return `node ${nodeId} of release ${release} speaks ${versions} of the peer protocol`
}

function latestOf({ protocolVersion, latestProtocolVersion }: VersionRange): number {
  return Math.max(protocolVersion, latestProtocolVersion)
}
