import { latestFeatureLevel } from '../../core/feature-level.ts'

/**
 * What this program speaks. Nodes with different protocol versions refuse each other, so an addition to the protocol gets a
 * new feature level instead. See docs/internals/peer-protocol.md.
 */
export const spokenVersions = { protocolVersion: 14, featureLevelMax: latestFeatureLevel }
