/**
 * The state of a counter, set or map: items that each have a dot, and a version vector of all dots seen. An item whose
 * dot has been seen but is absent was removed, so removals leave no tombstones (Bieniusa et al. 2012, "An optimized
 * conflict-free replicated set").
 */
import { AnnealClientError } from './client-error.ts'
import { toBase64 } from './values.ts'

/** The items of one actor by counter. `seen` is the highest counter that this state knows of. */
interface Actor<Item> {
  seen: number
  readonly items: Map<number, Item>
}

/** The stored form of an actor. */
type ActorJson<Item> = readonly [
  id: string,
  seen: number,
  items: readonly (readonly [number, Item])[]
]

export interface Format<Item> {
  readonly name: string
  isItem(item: unknown): item is Item
}

/** The actors of this process with their last counters, the least recently used first. */
const ownActors = new Map<string, number>()
const ownActorsMax = 100_000
const actorIdBytes = 9

export class DotStore<Item> {
  readonly #format: Format<Item>
  readonly #actors = new Map<string, Actor<Item>>()

  /** Merges stored states. Their order and repetition do not matter. Errors: `wrong_type`. */
  constructor(format: Format<Item>, values: readonly { readonly value: Uint8Array }[]) {
    this.#format = format
    for (const { value } of values) {
      for (const [id, seen, items] of parse(format, value)) this.#join(id, seen, new Map(items))
    }
  }

  /** The items with their actors, in an order that depends only on the state. */
  get entries(): { readonly actor: string; readonly item: Item }[] {
    return this.#toJson().flatMap(([actor, , items]) => items.map(([, item]) => ({ actor, item })))
  }

  remove(isRemoved: (item: Item, actor: string) => boolean): void {
    for (const [id, { items }] of this.#actors) {
      for (const [counter, item] of items) if (isRemoved(item, id)) items.delete(counter)
    }
  }

  /**
   * Returns an actor that may add to this state: an actor of this process whose last dot the state has seen, or else a
   * new one. Any other actor could reuse a dot: it writes dot 5, a stale read shows 4, it uses 5 again, and a merge
   * drops one of the two writes.
   */
  ownActor(): string {
    for (const [id, { seen }] of this.#actors) if (ownActors.get(id) === seen) return id
    return toBase64(crypto.getRandomValues(new Uint8Array(actorIdBytes)))
  }

  /** Adds an item under the next dot of an actor from `ownActor`. */
  add(id: string, item: Item): void {
    const actor = this.#actors.get(id) ?? { seen: 0, items: new Map() }
    actor.items.set(++actor.seen, item)
    this.#actors.set(id, actor)
    ownActors.delete(id)
    ownActors.set(id, actor.seen)
    if (ownActors.size > ownActorsMax) ownActors.delete(ownActors.keys().next().value ?? '')
  }

  /** Encodes the state canonically, so that equal states have equal bytes. */
  encode(): Uint8Array {
    return new TextEncoder().encode(
      JSON.stringify({ type: typeOf(this.#format), actors: this.#toJson() })
    )
  }

  #join(id: string, seen: number, items: ReadonlyMap<number, Item>): void {
    const own = this.#actors.get(id) ?? { seen: 0, items: new Map() }
    for (const counter of own.items.keys()) {
      if (counter <= seen && !items.has(counter)) own.items.delete(counter)
    }
    for (const [counter, item] of items) if (counter > own.seen) own.items.set(counter, item)
    own.seen = Math.max(own.seen, seen)
    this.#actors.set(id, own)
  }

  #toJson(): ActorJson<Item>[] {
    return [...this.#actors]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([id, { seen, items }]) => [id, seen, [...items].sort(([a], [b]) => a - b)])
  }
}

function typeOf({ name }: Format<unknown>): string {
  return `anneal-${name}-1`
}

function parse<Item>(format: Format<Item>, bytes: Uint8Array): readonly ActorJson<Item>[] {
  const text = new TextDecoder().decode(bytes)
  try {
    const { type, actors } = JSON.parse(text)
    const isValid = ([id, seen, items]: ActorJson<unknown>) =>
      typeof id === 'string' &&
      Number.isSafeInteger(seen) &&
      items.every(
        ([dot, item]) => Number.isInteger(dot) && dot > 0 && dot <= seen && format.isItem(item)
      )
    if (type === typeOf(format) && actors.every(isValid)) return actors
  } catch {
    // The error is thrown below.
  }
  const detail = `the key holds a value that is not a ${format.name}: ${JSON.stringify(text.slice(0, 64))}; use another key, or delete this one`
  throw AnnealClientError.misused(detail, { code: 'wrong_type', title: 'Wrong type' })
}
