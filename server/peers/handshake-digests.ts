import {
  acceptedKeys,
  type ClusterKeys,
  equalDigests,
  type SecretKeys
} from '../../core/secrets.ts'
import type { Greeting } from './codec/handshake-codec.ts'

/** The digests by which a greeting names its sender's secrets. */
export function secretDigests(keys: ClusterKeys, nonce: Uint8Array): Uint8Array[] {
  return acceptedKeys(keys).map(({ greeting }) => greeting(nonce))
}

/**
 * Returns the keys of the first secret that both greetings name, in the order of the dialer's. Returns undefined if the
 * nodes share no secret.
 */
export function sharedKeys(
  keys: ClusterKeys,
  dialer: Greeting,
  acceptor: Greeting
): SecretKeys | undefined {
  const shared = acceptedKeys(keys).filter((one) => positionIn(acceptor, one) >= 0)
  return shared
    .filter((one) => positionIn(dialer, one) >= 0)
    .sort((a, b) => positionIn(dialer, a) - positionIn(dialer, b))[0]
}

/** Whether an authenticated peer has another `cluster.secret`, and so keys its Merkle trees differently. */
export function hasOtherSecret(keys: ClusterKeys, peer: Greeting | null): boolean {
  return peer !== null && positionIn(peer, keys) !== 0
}

function positionIn({ nonce, secretDigests }: Greeting, keys: SecretKeys): number {
  const expected = keys.greeting(nonce)
  return secretDigests.findIndex((digest) => equalDigests(expected, digest))
}
