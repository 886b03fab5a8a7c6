/**
 * Carries the untouched parts of stored JSON over into its edit. A handle shows a value without the fields that its schema strips, and
 * with each number as a double. Another program may need those fields and digits.
 */

import { isStoredNumber } from './exact-json.ts'
import { isRecord } from './json.ts'

/** A part of a value as it is stored, and as the handle has shown it. */
export interface OldPart {
  readonly stored: unknown
  readonly shown: unknown
}

/**
 * Returns `next` with the hidden fields and the unchanged values of `olds`, which come with the oldest first.
 * Throws RangeError if the edit leaves open where a hidden part belongs.
 */
export function withUntouchedParts(next: unknown, olds: readonly OldPart[]): unknown {
  refuseMoves(next, olds)
  return merged(next, olds)
}

/** A hidden part stays at its place, so it would be lost or go to another object if its owner has moved. */
function refuseMoves(next: unknown, olds: readonly OldPart[]): void {
  const before = olds.flatMap((old) => partsOf(old, ''))
  const after = partsOf({ stored: next, shown: next }, '')
  const had = new Set(before.map(({ id }) => id))
  const has = new Set(after.map(({ id }) => id))
  const arrived = new Set(after.filter(({ id }) => !had.has(id)).map(({ json }) => json))
  if (before.some(({ id, json, old }) => !has.has(id) && arrived.has(json) && hidesData(old)))
    throw new RangeError('a part with hidden data has moved')
}

/** Lists a part and all parts within it. An id is made of the path and the content. All items of an array have one path. */
function partsOf(old: OldPart, path: string): { id: string; json: string; old: OldPart }[] {
  const json = JSON.stringify(old.shown)
  return [
    { id: `${path}=${json}`, json, old },
    ...itemsOf(old).flatMap((item) => partsOf(item, `${path}[]`)),
    ...fieldsOf(old).flatMap(([name, part]) => partsOf(part, path + JSON.stringify(name)))
  ]
}

function hidesData(old: OldPart): boolean {
  const isRounded = typeof old.shown === 'number' && /^-?\d{16,}$/.test(JSON.stringify(old.stored))
  return (isRounded && isStoredNumber(old.stored)) || hasHiddenFields(old)
}

function merged(next: unknown, olds: readonly OldPart[]): unknown {
  if (olds.length === 0) return next
  if (Array.isArray(next)) {
    const shortened = olds.filter(hasHiddenItems).pop()
    if (shortened === undefined) return withUntouchedItems(next, olds.flatMap(itemsOf))
    if (JSON.stringify(shortened.shown) === JSON.stringify(next)) return shortened.stored
    throw new RangeError('an array has changed, and has items that the schema strips')
  }
  if (!isObject(next)) return olds.filter(({ shown }) => shown === next).pop()?.stored ?? next
  const fields = olds.map((old) => new Map(fieldsOf(old)))
  const given = Object.entries(next).map(([name, part]) => {
    const before = fields.flatMap((some) => some.get(name) ?? [])
    return [name, merged(part, before)]
  })
  const hidden = olds.flatMap(hiddenFieldsOf).filter(([name]) => !Object.hasOwn(next, name))
  return Object.fromEntries([...given, ...hidden])
}

export function hasHiddenFields(old: OldPart): boolean {
  const parts = [...itemsOf(old), ...fieldsOf(old).map(([, part]) => part)]
  return hiddenFieldsOf(old).length > 0 || hasHiddenItems(old) || parts.some(hasHiddenFields)
}

/** An item has no name, so it is recognised by its content. */
function withUntouchedItems(next: readonly unknown[], olds: readonly OldPart[]): unknown[] {
  const byJson = new Map<string, OldPart[]>()
  const storedForms = new Map<string, Set<string>>()
  for (const old of [...olds].reverse()) {
    const json = JSON.stringify(old.shown)
    storedForms.set(json, (storedForms.get(json) ?? new Set()).add(JSON.stringify(old.stored)))
    if (!byJson.get(json)?.push(old)) byJson.set(json, [old])
  }
  const texts = next.map((item) => JSON.stringify(item))
  const remaining = new Set(texts)
  const gone = new Set([...byJson].flatMap(([json, same]) => (remaining.has(json) ? [] : same)))
  if (texts.some((json) => !byJson.has(json)) && [...gone].some(hasHiddenFields))
    throw new RangeError('an item of an array has changed, and has fields that the schema strips')
  const items = texts.map((json, i) => {
    const inPlace = olds[i]
    const old = byJson.get(json)?.pop() ?? (inPlace && gone.has(inPlace) ? inPlace : undefined)
    return merged(next[i], old ? [old] : [])
  })
  for (const json of remaining) {
    if (byJson.get(json)?.length && (storedForms.get(json)?.size ?? 0) > 1)
      throw new RangeError('one of several items that look alike has been removed')
  }
  return items
}

function hasHiddenItems({ stored, shown }: OldPart): boolean {
  return Array.isArray(stored) && Array.isArray(shown) && stored.length > shown.length
}

/** If the schema adds or removes items, nothing tells which are which. */
function itemsOf({ stored, shown }: OldPart): OldPart[] {
  const isAlike = Array.isArray(stored) && Array.isArray(shown) && stored.length === shown.length
  return isAlike ? stored.map((item, i) => ({ stored: item, shown: shown[i] })) : []
}

function fieldsOf({ stored, shown }: OldPart): [string, OldPart][] {
  if (!isObject(stored) || !isObject(shown)) return []
  return Object.keys(stored)
    .filter((name) => Object.hasOwn(shown, name))
    .map((name) => [name, { stored: stored[name], shown: shown[name] }])
}

function hiddenFieldsOf({ stored, shown }: OldPart): [string, unknown][] {
  if (!isObject(stored) || !isObject(shown)) return []
  return Object.entries(stored).filter(([name]) => !Object.hasOwn(shown, name))
}

function isObject(json: unknown): json is Record<string, unknown> {
  return isRecord(json) && !isStoredNumber(json)
}
