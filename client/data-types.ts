/**
 * Counters, sets and maps that merge concurrent writes by themselves. Each offers merge functions for `update`, and
 * `read` for the result of a `get` or an `update`. They need a bucket that keeps siblings.
 */
import { AnnealClientError } from './client-error.ts'
import { DotStore, type Format } from './dot-store.ts'

export type Json =
  | null
  | boolean
  | number
  | string
  | readonly Json[]
  | { readonly [field: string]: Json }

type Values = readonly { readonly value: Uint8Array }[]

/** The result of a `get` or an `update`. */
type Found =
  | { readonly kind: 'value'; readonly value: Uint8Array }
  | { readonly kind: 'siblings'; readonly siblings: Values }
  | { readonly kind: 'missing' }

/** A merge function for `update`. It may be used any number of times. */
type Change = (values: Values) => { readonly value: Uint8Array; readonly contentType: string }

/** The stored format of a counter. Each item is the sum of what one actor has added. */
const counterFormat: Format<number> = {
  name: 'counter',
  isItem: (item): item is number => Number.isSafeInteger(item)
}

/** A counter that holds a whole number. Every addition counts exactly once. */
export const counter = {
  /** Adds a whole number, which may be negative. */
  add(amount: number): Change {
    check(Number.isSafeInteger(amount), `a counter adds whole numbers, not ${String(amount)}`)
    return change(counterFormat, (store) => {
      const own = store.ownActor()
      const sum = amount + (store.entries.find(({ actor }) => actor === own)?.item ?? 0)
      check(Number.isSafeInteger(sum), 'the counter would exceed the safe integers')
      store.remove((_, actor) => actor === own)
      store.add(own, sum)
    })
  },
  /** Replaces the siblings with one value, and changes nothing else. */
  merge: change(counterFormat, () => {}),
  read(found: Found): number {
    return Number(itemsOf(counterFormat, found).reduce((sum, item) => sum + BigInt(item), 0n))
  }
}

const setFormat: Format<string> = { name: 'set', isItem: (item) => typeof item === 'string' }

/** A set of strings. If an element is added and removed concurrently, it stays. */
export const set = {
  add(...elements: readonly string[]): Change {
    const added = stringSet(elements)
    return change(setFormat, (store) => {
      store.remove((element) => added.has(element))
      const own = store.ownActor()
      for (const element of added) store.add(own, element)
    })
  },
  remove(...elements: readonly string[]): Change {
    const removed = stringSet(elements)
    return change(setFormat, (store) => store.remove((element) => removed.has(element)))
  },
  /** Replaces the siblings with one value, and changes nothing else. */
  merge: change(setFormat, () => {}),
  /** Returns the elements in sorted order. */
  read(found: Found): Set<string> {
    return new Set(itemsOf(setFormat, found).sort())
  }
}

type Field = readonly [name: string, value: Json, timeMs: number]

const mapFormat: Format<Field> = {
  name: 'map',
  isItem: (item): item is Field =>
    Array.isArray(item) && typeof item[0] === 'string' && Number.isSafeInteger(item[2])
}

/**
 * Fields with JSON values. Changes of different fields never conflict. Among concurrent changes of one field, a value
 * wins over a removal, and the latest value by the clients' clocks wins over the others.
 */
export const map = {
  /** Sets these fields and keeps the others. */
  set(fields: Readonly<Record<string, Json>>): Change {
    check(
      Object.prototype.toString.call(fields) === '[object Object]',
      'the fields of a map are given as an object'
    )
    const given = new Map(Object.entries<Json>(JSON.parse(JSON.stringify(fields))))
    return change(mapFormat, (store) => {
      store.remove(([name]) => given.has(name))
      const own = store.ownActor()
      for (const [name, value] of given) store.add(own, [name, value, Date.now()])
    })
  },
  remove(...names: readonly string[]): Change {
    const removed = stringSet(names)
    return change(mapFormat, (store) => store.remove(([name]) => removed.has(name)))
  },
  /** Replaces the siblings with one value, and changes nothing else. */
  merge: change(mapFormat, () => {}),
  read(found: Found): Map<string, Json> {
    const oldestFirst = itemsOf(mapFormat, found).sort((a, b) => a[2] - b[2])
    return new Map(oldestFirst.map(([name, value]) => [name, value]))
  }
}

function change<Item>(format: Format<Item>, apply: (store: DotStore<Item>) => void): Change {
  return (values) => {
    const store = new DotStore(format, values)
    apply(store)
    return { value: store.encode(), contentType: 'application/json' }
  }
}

function itemsOf<Item>(format: Format<Item>, found: Found): Item[] {
  const values = found.kind === 'missing' ? [] : found.kind === 'value' ? [found] : found.siblings
  return new DotStore(format, values).entries.map(({ item }) => item)
}

/** Checks that all elements are strings, because JavaScript callers have no type checks. */
function stringSet(texts: readonly string[]): ReadonlySet<string> {
  check(
    texts.every((text) => typeof text === 'string'),
    'elements and field names are strings, one per argument'
  )
  return new Set(texts)
}

function check(holds: boolean, problem: string): void {
  if (!holds) throw AnnealClientError.misused(problem)
}
