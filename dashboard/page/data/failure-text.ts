import { hasCode } from '../../../client/client-error.ts'
import { messageOf } from '../../../core/errors.ts'
import { amount, namesThat } from '../../../core/wording.ts'

/**
 * Words the failure of a request for data. If replicas are down, it names them and leaves out the node's count of answers.
 * That count may include a fallback, and in a listing it belongs to another partition than that of the open key.
 */
export function failureText(thrown: unknown): string {
  if (!hasCode(thrown, 'quorum_unavailable', 'overloaded')) return messageOf(thrown)
  const { needed, asked, down } = thrown.problem
  const hasNumbers = typeof needed === 'number' && typeof asked === 'number' && Array.isArray(down)
  // A replica that is catching up, or a cluster with too few nodes, needs the node's own explanation.
  if (!hasNumbers || asked < needed || asked - down.length >= needed) return messageOf(thrown)
  return `The request needs ${amount(needed, 'replica')}, but ${namesThat(down.toSorted(), 'is', 'are')} down.`
}
