import { AnnealError } from '../../core/errors.ts'
import { documentFieldsMax } from '../../core/limits.ts'
import type { Document, Field } from './document.ts'
import { encodeDocument } from './document-codec.ts'
import { bytesOfPatch, isRemoval, type Patch } from './patch.ts'

/** More than the bytes that one level of a path adds to a state, apart from its name. */
const levelBytesMax = 160
/** The patches of one version may have this many bytes encoded to measure the state, which blocks the event loop. */
const measuredBytesMax = 4 * 2 ** 20

/** Keeps a state within its limits while patches change it. It measures the state only if an estimate exceeds a limit. */
export class StateSize {
  readonly #state: Document
  readonly #bytesMax: number
  #atMost: { readonly bytes: number; readonly fields: number }
  #measuredBytes = 0

  /** The encoded state has at most `bytes` now. */
  constructor(state: Document, bytes: number, bytesMax: number) {
    this.#state = state
    this.#bytesMax = bytesMax
    this.#atMost = { bytes, fields: fieldsBelow(state.root) }
  }

  /**
   * Accounts for a patch that was just applied. A patch that only removes is always allowed, because a join may have
   * exceeded the limits. Errors: `value_too_large`, `overloaded`; the caller then takes the patch back.
   */
  admit(patch: Patch): void {
    const levels = patch.operations.reduce((sum, { path }) => sum + path.length + 1, 0)
    const bytes = this.#atMost.bytes + 3 * bytesOfPatch(patch) + levels * levelBytesMax
    const fields = this.#atMost.fields + levels
    const fits = bytes <= this.#bytesMax && fields <= documentFieldsMax
    this.#atMost = fits || patch.operations.every(isRemoval) ? { bytes, fields } : this.#measure()
  }

  #measure() {
    if (this.#measuredBytes > measuredBytesMax) {
      const message =
        'the document is close to its size limit, and too many patches have arrived for it at once: nothing was written; retry, or split the document'
      throw new AnnealError('overloaded', message, { stored: false })
    }
    const bytes = encodeDocument(this.#state).length
    const fields = fieldsBelow(this.#state.root)
    const maxValueBytes = this.#bytesMax
    this.#measuredBytes += bytes
    if (bytes <= maxValueBytes && fields <= documentFieldsMax) return { bytes, fields }
    const message = `with this patch the state of the document would have ${bytes} bytes and ${fields} fields, and it may have ${maxValueBytes} bytes and ${documentFieldsMax} fields: nothing was written; delete fields, or split the document`
    throw new AnnealError('value_too_large', message, { maxValueBytes })
  }
}

export function fieldsBelow({ children }: Field): number {
  let count = children.size
  for (const child of children.values()) count += fieldsBelow(child)
  return count
}
