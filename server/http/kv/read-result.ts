import type { Parts } from '../../../core/bytes.ts'
import type { KeyView } from '../../data/data-request.ts'
import { problemOf } from '../problem.ts'
import { notFound } from './key-response.ts'
import { siblingsAsJson, valueAsJson } from './value-formats.ts'

/** Encodes the result of a get as JSON, for a batch, a listing or a watch. The result of a key that has a value begins with `key`, if that is given. */
export function readResult(view: KeyView, key?: string): Parts {
  const { state, context, etag, siblings } = view
  const [first] = siblings
  if (first === undefined) {
    const problem = {
      ...problemOf(notFound(view)),
      revision: view.revision ? String(view.revision) : undefined
    }
    const result = state === 'deleted' ? { ...problem, deleted: true, context } : problem
    return [JSON.stringify(result)]
  }
  if (siblings.length === 1) return valueAsJson(first, { key, status: 200, context })
  return siblingsAsJson(siblings, { key, status: 300, context, etag })
}
