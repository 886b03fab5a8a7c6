import { hkdf } from '@noble/hashes/hkdf.js'
import { sha256 } from '@noble/hashes/sha2.js'
import { createHasher, digestBytes, type Hasher } from './hash.ts'

/** The keyed hashers derived from one cluster secret. */
export interface SecretKeys {
  /** Shows in a greeting which secret this node has. Does not depend on the cluster name. */
  readonly greeting: Hasher
  /** Proves to a peer that this node knows the secret. */
  readonly handshake: Hasher
  /** Authenticates the causal contexts that clients carry. */
  readonly context: Hasher
  /** Authenticates and hides the position in a listing's cursor. */
  readonly cursor: Hasher
  /** Keys the Merkle trees, so that a client cannot craft rows that cancel out in a sum. */
  readonly tree: Hasher
  /** The key of `tree`, from which another thread creates the same hasher. */
  readonly treeKey: Uint8Array
  /** Encrypts the credentials of a backup target on their way to the members that share a restore. */
  readonly restoreKey: Uint8Array
}

export interface ClusterKeys extends SecretKeys {
  /** The second accepted secret during a change of the secret, or null. */
  readonly previous: SecretKeys | null
}

const keyBytes = 32
const handshakeProofBytes = 32

/**
 * Derives independent keys with HKDF-SHA256 (RFC 5869). An empty secret gives public keys and is allowed only on
 * loopback.
 */
export async function deriveKeys(
  clusterName: string,
  secret: string,
  previousSecret: string | null = null
): Promise<ClusterKeys> {
  const derive = (purpose: string, salt = clusterName): Uint8Array =>
    hkdf(sha256, Buffer.from(secret), Buffer.from(salt), Buffer.from(purpose), keyBytes)
  const hasPrevious = previousSecret !== null && previousSecret !== secret
  const treeKey = derive('anneal hash tree')
  return {
    greeting: await createHasher(digestBytes, derive('anneal peer greeting', '')),
    handshake: await createHasher(handshakeProofBytes, derive('anneal peer handshake')),
    context: await createHasher(digestBytes, derive('anneal causal context')),
    cursor: await createHasher(digestBytes, derive('anneal listing cursor')),
    tree: await createHasher(digestBytes, treeKey),
    treeKey,
    restoreKey: derive('anneal shared restore'),
    previous: hasPrevious ? await deriveKeys(clusterName, previousSecret) : null
  }
}

/** The keys of the accepted secrets, the current one first. */
export function acceptedKeys(keys: ClusterKeys): readonly SecretKeys[] {
  return keys.previous === null ? [keys] : [keys, keys.previous]
}

/** Compares keyed digests in a time that does not reveal where they differ. */
export function equalDigests(a: Uint8Array, b: Uint8Array): boolean {
  let difference = a.length ^ b.length
  for (let i = 0; i < a.length; i++) difference |= (a[i] ?? 0) ^ (b[i] ?? 0)
  return difference === 0
}
