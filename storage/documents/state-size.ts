import { AnnealError } from '../../core/errors.ts'
import { documentBytesMax, documentFieldsMax, largestValuesPerObject } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { type Document, type Field, withoutDeletedCounters } from './document.ts'
import { encodeDocument } from './document-codec.ts'
import { bytesOfPatch, isRemoval, type Patch } from './patch.ts'

/** More than the bytes that one level of a path adds to a state, apart from its name. */
const levelBytesMax = 160
/** Measuring a state encodes it, which blocks the event loop. The patches of one version may encode this many bytes. */
const measuredBytesMax = 4 * 2 ** 20

/** Deleted counters and imports may take a state to this multiple of the largest document. */
const excessMax = 4

export interface StateLimits {
  readonly stateBytesMax: number
  readonly objectBytesMax: number
}

/** Keeps a state within its limits while patches change it. It measures the state only if an estimate exceeds a limit. */
export class StateSize {
  readonly #state: Document
  readonly #bytesMax: number
  readonly #storedBytesMax: number
  #atMost: { readonly bytes: number; readonly fields: number }
  #measuredBytes = 0

  /** The encoded state has at most `bytes` now. */
  constructor(state: Document, bytes: number, { stateBytesMax, objectBytesMax }: StateLimits) {
    this.#state = state
    this.#bytesMax = stateBytesMax
    this.#storedBytesMax = Math.min(
      excessMax * documentBytesMax,
      objectBytesMax / largestValuesPerObject
    )
    this.#atMost = { bytes, fields: fieldsBelow(state.root) }
  }

  /**
   * Accounts for a patch that was just applied. A patch that only removes is always allowed, because a join may have
   * exceeded the limits. Errors: `value_too_large`, `overloaded`; the caller then takes the patch back.
   */
  admit(patch: Patch): void {
    const levels = sumOf(patch.operations, ({ path }) => path.length + 1)
    const bytes = this.#atMost.bytes + 3 * bytesOfPatch(patch) + levels * levelBytesMax
    const fields = this.#atMost.fields + levels
    const fits = bytes <= this.#bytesMax && fields <= documentFieldsMax
    const isExempt = !patch.imported && (fits || patch.operations.every(isRemoval))
    this.#atMost = isExempt ? { bytes, fields } : this.#measure(patch)
  }

  /** Returns the size of the state without its deleted counters, which do not count against the limits of a document. */
  #measure({ imported }: Patch) {
    if (this.#measuredBytes > measuredBytesMax) {
      const message =
        'the document is close to its size limit, and too many patches have arrived for it at once: nothing was written; retry, or split the document'
      throw new AnnealError('overloaded', message, { stored: false })
    }
    const maxValueBytes = this.#bytesMax
    const stored = sizeOf(this.#state)
    this.#measuredBytes += stored.bytes
    const { bytes, fields } = sizeOf(withoutDeletedCounters(this.#state))
    if (imported || (bytes <= maxValueBytes && fields <= documentFieldsMax)) {
      if (stored.bytes <= this.#storedBytesMax && stored.fields <= excessMax * documentFieldsMax)
        return { bytes, fields }
      const message = `the document would have ${stored.bytes} bytes with its deleted counters, which stay for five rounds of repair with all members up: nothing was written; retry`
      throw new AnnealError('value_too_large', message, { maxValueBytes })
    }
    const message = `with this patch the state of the document would have ${bytes} bytes and ${fields} fields, and it may have ${maxValueBytes} bytes and ${documentFieldsMax} fields: nothing was written; delete fields, or split the document`
    throw new AnnealError('value_too_large', message, { maxValueBytes })
  }
}

function sizeOf(state: Document) {
  return { bytes: encodeDocument(state).length, fields: fieldsBelow(state.root) }
}

function fieldsBelow({ children }: Field): number {
  let count = children.size
  for (const child of children.values()) count += fieldsBelow(child)
  return count
}
