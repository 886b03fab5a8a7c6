import type { Greeting } from './codec/handshake-codec.ts'

/** The range of peer protocol versions that this program speaks. See docs/internals/peer-protocol.md. */
export const spokenVersions = { protocolVersion: 12, latestProtocolVersion: 12 } as const

export type VersionRange = Pick<Greeting, 'protocolVersion' | 'latestProtocolVersion'>

/** Returns the latest version that both nodes speak, or null if there is none. */
export function agreedVersion(a: VersionRange, b: VersionRange): number | null {
  const latest = Math.min(latestOf(a), latestOf(b))
  return latest >= Math.max(a.protocolVersion, b.protocolVersion) ? latest : null
}

/** Explains a refusal: the versions of each node, and which node to upgrade. */
export function describeVersionGap(a: Greeting, b: Greeting): string {
  const older = latestOf(a) < latestOf(b) ? a : b
  return `${describeVersions(a)}, ${describeVersions(b)}: upgrade node ${older.nodeId}`
}

export function describeVersions(greeting: Greeting): string {
  const { nodeId, release, protocolVersion: oldest } = greeting
  const latest = latestOf(greeting)
  const versions = latest === oldest ? `version ${oldest}` : `versions ${oldest} to ${latest}`
  return `node ${nodeId} of release ${release} speaks ${versions} of the peer protocol`
}

function latestOf({ protocolVersion, latestProtocolVersion }: VersionRange): number {
  return Math.max(protocolVersion, latestProtocolVersion)
}
