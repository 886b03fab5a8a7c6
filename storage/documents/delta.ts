import { type Counter, joinIncrements, noIncrements, selectShares, zeroCounter } from './counter.ts'
import { emptyField, type Field, findTag, isRemovalName, isVacant, removalOf } from './document.ts'
import type { Tag } from './writers.ts'

const absent = emptyField()

/**
 * Returns the field of a delta: what its own writers hold in `after`, and what they have removed since `before` or in the
 * `earlier` delta that it replaces. It holds no value of another writer, so it cannot bring a deleted one back.
 */
export function deltaOf(
  isOwn: (tag: Tag) => boolean,
  before = absent,
  after = absent,
  earlier = absent
): Field {
  const delta = emptyField()
  for (const [fact, tags] of after.facts) {
    if (tags.some(isOwn)) delta.facts.set(fact, tags.filter(isOwn))
  }
  for (const [name, tags] of earlier.facts) if (isRemovalName(name)) delta.facts.set(name, tags)
  for (const [fact, tags] of before.facts) {
    // A fact that the delta renews keeps its other tags, because the delta may expire alone.
    if (delta.facts.has(fact)) continue
    const gone = tags.filter((tag) => !isOwn(tag) && !findTag(after.facts.get(fact), tag))
    const name = removalOf(fact)
    if (gone.length > 0) delta.facts.set(name, [...(delta.facts.get(name) ?? []), ...gone])
  }
  const fields = [before, after, earlier]
  for (const name of new Set(fields.flatMap(({ children }) => [...children.keys()]))) {
    const child = deltaOf(isOwn, ...fields.map(({ children }) => children.get(name)))
    if (!isVacant(child)) delta.children.set(name, child)
  }
  delta.counter =
    after.counter === before.counter
      ? earlier.counter
      : counterDeltaOf(isOwn, before, after, earlier)
  return delta
}

function counterDeltaOf(
  isOwn: (tag: Tag) => boolean,
  before: Field,
  after: Field,
  earlier: Field
): Counter {
  const { added, removed } = after.counter ?? zeroCounter
  // Earlier removals stay out. They may stem from an expiry that another replica has extended.
  const known = before.counter?.removed ?? noIncrements
  const { shares } = selectShares(removed, ({ writer, count, closedIn }) => {
    const share = known.shares.get(writer)
    return count !== share?.count || closedIn !== share.closedIn
  })
  const more = { ...(removed.round > known.round ? removed : noIncrements), shares }
  return {
    added: selectShares(added, isOwn),
    removed: joinIncrements(earlier.counter?.removed ?? noIncrements, more)
  }
}
