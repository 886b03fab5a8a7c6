import { AnnealError } from '../../core/errors.ts'
import { observedBytesMax } from '../../core/limits.ts'
import {
  asRemoved,
  type Counter,
  cleared,
  type Increments,
  noIncrements,
  selectShares,
  withRemoved
} from './counter.ts'
import {
  type Document,
  emptyDocument,
  emptyField,
  type Field,
  factCodes,
  isVacant,
  liveCounterOf,
  mapFields
} from './document.ts'
import { encodeDocument } from './document-codec.ts'
import { hasSeen, isSameDocument, retiredThrough, type Tag } from './writers.ts'

/** Encodes what a reader of the state has seen: the writers, and the increments of the counters if they fit. */
export function observationOf(state: Document, bytesMax = observedBytesMax): Buffer {
  const root = mapFields(state.root, (field) => {
    const counter = liveCounterOf(field)
    return { facts: new Map(), counter: counter && { ...counter, removed: noIncrements } }
  })
  const whole = encodeDocument({ ...state, root, roundDot: null })
  if (whole.length <= bytesMax) return whole
  const outline = encodeDocument({ ...state, kind: 'outline', root: emptyField() })
  return outline.length <= bytesMax
    ? outline
    : encodeDocument({ ...emptyDocument(), kind: 'outline' })
}

/** The part of a document that an earlier state has seen, and that a delete or an expiry therefore removes. */
export class Sight {
  readonly #state: Document
  readonly #seen: Document
  readonly #own: Tag | null
  readonly #isSameDocument: boolean

  /** The facts of `seen` are not needed. A patch also sees the changes under its `own` tag. */
  constructor(state: Document, seen: Document, own: Tag | null = null) {
    this.#state = state
    this.#seen = seen
    this.#own = own
    this.#isSameDocument = isSameDocument(state, seen)
  }

  /** Errors: `precondition_failed` if a client's context cannot tell. */
  sees(tag: Tag): boolean {
    const seen = this.#seen
    if (seen === this.#state) return true
    if (seen.kind === 'outline' && seen.writers.size === 0) throw unclearContext()
    if (tag.writer === this.#own?.writer && tag.timeMs === this.#own.timeMs) return true
    return (this.#isSameDocument || seen.writers.has(tag.writer)) && hasSeen(seen, tag)
  }

  /** Returns a copy of the field at `path` without the facts and increments in sight. Errors: as `sees`. */
  restOf(field: Field, path: readonly string[]): Field {
    const seen = path.reduce<Field | undefined>(
      (at, name) => at?.children.get(name),
      this.#seen.root
    )
    return this.#without(field, seen)
  }

  #without(field: Field, seen: Field | undefined): Field {
    const rest = emptyField()
    for (const [fact, tags] of field.facts) {
      const unseen = tags.filter((tag) => !this.sees(tag))
      if (unseen.length > 0) rest.facts.set(fact, unseen)
    }
    for (const [name, child] of field.children) {
      const left = this.#without(child, seen?.children.get(name))
      if (!isVacant(left)) rest.children.set(name, left)
    }
    const { counter } = field
    if (counter === null) return rest
    rest.counter = rest.facts.has(factCodes.counter)
      ? this.#withoutIncrements(counter, seen)
      : cleared(counter, this.#state)
    return rest
  }

  #withoutIncrements(counter: Counter, field: Field | undefined): Counter {
    const seen = this.#seen
    const increments =
      seen.kind === 'outline'
        ? this.#inOutline(counter.added)
        : (field?.counter?.added ?? noIncrements)
    const isListed = ({ writer }: Tag) => this.#state.writers.has(writer)
    const known = this.#isSameDocument ? increments : selectShares(increments, isListed)
    const rest = withRemoved(counter, asRemoved(known, seen), this.#state)
    if (this.#own === null || seen.kind !== 'unconfirmed' || counter.added.round === 0) return rest
    // The row of a delta may have been outdated, so its round does not tell whether a later delete has seen the delta.
    const isUnclear = (share: Tag) =>
      share.closedIn === 0 && !isListed(share) && !rest.removed.shares.has(share.writer)
    if (increments.shares.values().some(isUnclear)) throw unclearContext()
    return rest
  }

  /** An outline tells only whether it has seen a whole share or a whole base. */
  #inOutline(added: Increments): Increments {
    const seen = this.#seen
    const { shares } = selectShares(added, (share) => this.sees(share))
    const isShareUnclear = added.shares
      .values()
      .some(({ writer, count }) => !shares.has(writer) && count > 1 && seen.writers.has(writer))
    const isBaseUnclear = added.round > 0 && retiredThrough(seen) !== retiredThrough(this.#state)
    if (isShareUnclear || isBaseUnclear) throw unclearContext()
    return { ...added, shares }
  }
}

function unclearContext(): AnnealError {
  const message =
    'the document has changed since this Causal-Context, which no longer tells exactly what its read has seen: nothing was written; read the document again, or delete without a context'
  return new AnnealError('precondition_failed', message, { stored: false })
}
