import { AnnealError } from '../../core/errors.ts'
import {
  documentBytesMax,
  documentFieldsMax,
  largestValuesPerObject,
  mebi
} from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { type Document, type Field, withoutDeletedCounters } from './document.ts'
import { encodeDocument } from './document-codec.ts'
import { bytesOfPatch, isRemoval, type Patch } from './patch.ts'

/** One level of a path adds fewer bytes than this to a state, apart from its name. */
const levelBytesMax = 160
/** `bytesOfPatch` counts UTF-16 code units, and each of them takes up to three bytes in UTF-8. */
const bytesPerCodeUnitMax = 3
/** Measuring a state encodes it, which blocks the event loop. The patches of one version may encode this many bytes. */
const measuredBytesMax = 4 * mebi

/** Deleted counters and imports may take a state to this multiple of the largest document. */
const excessMax = 4

interface Size {
  readonly bytes: number
  readonly fields: number
}

export interface StateLimits {
  /** The most bytes of an encoded state, without its deleted counters. */
  readonly stateBytesMax: number
  /** The most bytes that all states of a row may have together. */
  readonly objectBytesMax: number
}

/** Keeps a state within its limits while patches change it. It measures the state only if an estimate exceeds a limit. */
export class StateSize {
  readonly #state: Document
  readonly #bytesMax: number
  readonly #storedBytesMax: number
  /** An upper bound of the size of the state. */
  #estimate: Size
  /** The bytes that this instance has encoded to measure the state. */
  #measuredBytes = 0

  /** `bytes` is an upper bound of the present size of the encoded state. */
  constructor(state: Document, bytes: number, { stateBytesMax, objectBytesMax }: StateLimits) {
    this.#state = state
    this.#bytesMax = stateBytesMax
    this.#storedBytesMax = Math.min(
      excessMax * documentBytesMax,
      objectBytesMax / largestValuesPerObject
    )
    this.#estimate = { bytes, fields: fieldsBelow(state.root) }
  }

  /**
   * Accounts for a patch that was just applied. A patch that only removes is always allowed, because a join may have
   * exceeded the limits. Errors: `value_too_large`, `overloaded`; the caller then takes the patch back.
   */
  admit(patch: Patch): void {
    const levels = sumOf(patch.operations, ({ path }) => path.length + 1)
    const bytes =
      this.#estimate.bytes + bytesPerCodeUnitMax * bytesOfPatch(patch) + levels * levelBytesMax
    const fields = this.#estimate.fields + levels
    const fits = bytes <= this.#bytesMax && fields <= documentFieldsMax
    // The estimate does not cover the fields of an imported document.
    const mustMeasure =
      patch.imported !== undefined || (!fits && !patch.operations.every(isRemoval))
    this.#estimate = mustMeasure ? this.#measure(patch) : { bytes, fields }
  }

  /** Checks the limits, and returns the size of the state without its deleted counters, which have a wider limit of their own. */
  #measure({ imported }: Patch): Size {
    if (this.#measuredBytes > measuredBytesMax) {
      const message =
        'the document is close to its size limit, and too many patches have arrived for it at once: nothing was written; retry, or split the document'
      throw new AnnealError('overloaded', message, { stored: false })
    }
    const maxValueBytes = this.#bytesMax
    const stored = sizeOf(this.#state)
    this.#measuredBytes += stored.bytes
    const { bytes, fields } = sizeOf(withoutDeletedCounters(this.#state))
    const fits = bytes <= maxValueBytes && fields <= documentFieldsMax
    if (!fits && imported === undefined) {
      const message = `with this patch the state of the document would have ${bytes} bytes and ${fields} fields, and it may have ${maxValueBytes} bytes and ${documentFieldsMax} fields: nothing was written; delete fields, or split the document`
      throw new AnnealError('value_too_large', message, { maxValueBytes })
    }
    if (stored.bytes > this.#storedBytesMax || stored.fields > excessMax * documentFieldsMax) {
      const message = `the document would have ${stored.bytes} bytes with its deleted counters, which stay for five rounds of repair with all members up: nothing was written; retry`
      throw new AnnealError('value_too_large', message, { maxValueBytes })
    }
    return { bytes, fields }
  }
}

function sizeOf(state: Document): Size {
  return { bytes: encodeDocument(state).length, fields: fieldsBelow(state.root) }
}

function fieldsBelow({ children }: Field): number {
  let count = children.size
  for (const child of children.values()) count += fieldsBelow(child)
  return count
}
