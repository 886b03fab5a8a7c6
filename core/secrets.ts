import { hkdf } from '@noble/hashes/hkdf.js'
import { sha256 } from '@noble/hashes/sha2.js'
import { createHasher, digestBytes, type Hasher } from './hash.ts'

/** The keyed hashers derived from the cluster secret. */
export interface ClusterKeys {
  /** Proves to a peer that this node knows the secret. */
  readonly handshake: Hasher
  /** Authenticates the causal contexts that clients carry. */
  readonly context: Hasher
  /** Keys the hash trees, so that a client cannot craft rows that cancel out in a sum. */
  readonly tree: Hasher
}

const keyBytes = 32
const handshakeProofBytes = 32

/**
 * Derives independent keys with HKDF-SHA256 (RFC 5869). An empty secret gives public keys and is allowed only on
 * loopback.
 */
export async function deriveKeys(clusterName: string, secret: string): Promise<ClusterKeys> {
  const derive = (purpose: string): Uint8Array =>
    hkdf(sha256, Buffer.from(secret), Buffer.from(clusterName), Buffer.from(purpose), keyBytes)
  return {
    handshake: await createHasher(handshakeProofBytes, derive('anneal peer handshake')),
    context: await createHasher(digestBytes, derive('anneal causal context')),
    tree: await createHasher(digestBytes, derive('anneal hash tree'))
  }
}
