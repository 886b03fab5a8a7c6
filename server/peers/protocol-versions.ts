import type { Greeting } from './codec/handshake-codec.ts'

/** The range of peer protocol versions that this program speaks. See docs/internals/peer-protocol.md. */
export const spokenVersions = { protocolVersion: 3, latestProtocolVersion: 7 } as const

/** The first version with cluster ids, separate bucket records and heads-only causal contexts. */
export const versionOfRelease02 = 4

/** The first version whose anti-entropy messages are protobuf. Older peers cannot hold a session with this node. */
export const protobufRepairVersion = 5

/** The first version with layouts. The members can change once all nodes speak it. */
export const layoutsVersion = 6

/** The version of release 0.3. docs/internals/peer-protocol.md lists what it adds. */
export const versionOfRelease03 = 7

/** Release 0.1 speaks one version and omits `latestProtocolVersion`. */
export type VersionRange = Pick<Greeting, 'protocolVersion' | 'latestProtocolVersion'>

/** Returns the latest version that both nodes speak, or null if there is none. */
export function agreedVersion(a: VersionRange, b: VersionRange): number | null {
  const latest = Math.min(latestOf(a), latestOf(b))
  return latest >= Math.max(a.protocolVersion, b.protocolVersion) ? latest : null
}

/** Explains a refusal: the versions of each node, and which node to upgrade. */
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
