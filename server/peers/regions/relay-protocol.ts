import type { Body, Receiver, ReplicateRequest } from '../requests.ts'

/** The most receivers of one relayed write. The relay's response has one bit for each. */
export const receiversMax = 31

/** The receiver that stores an object in its own row. */
export function replicaReceiver(node: string): Receiver {
  return { node, hintFor: '' }
}

/** The request that makes one receiver store the object. */
export function requestFor(
  { hintFor }: Receiver,
  write: ReplicateRequest
): Body<'replicate' | 'storeHint'> {
  if (hintFor === '') return write
  const { bucket, key, object } = write
  return { kind: 'storeHint', bucket, key, object, target: hintFor }
}
