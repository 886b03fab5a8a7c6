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
 * Throws RangeError if an item of an array has hidden fields, and may have been changed.
 */
export function withUntouchedParts(next: unknown, olds: readonly OldPart[]): unknown {
  if (olds.length === 0) return next
  if (Array.isArray(next)) return withUntouchedItems(next, olds.flatMap(itemsOf))
  if (!isObject(next)) return olds.filter(({ shown }) => shown === next).pop()?.stored ?? next
  const fields = olds.map((old) => new Map(fieldsOf(old)))
  const given = Object.entries(next).map(([name, part]) => {
    const before = fields.flatMap((some) => some.get(name) ?? [])
    return [name, withUntouchedParts(part, before)]
  })
  const hidden = olds.flatMap(hiddenFieldsOf).filter(([name]) => !Object.hasOwn(next, name))
  return Object.fromEntries([...given, ...hidden])
}

export function hasHiddenFields(old: OldPart): boolean {
  const parts = [...itemsOf(old), ...fieldsOf(old).map(([, part]) => part)]
  return hiddenFieldsOf(old).length > 0 || parts.some(hasHiddenFields)
}

/** An item has no name, so it is recognised by its content. */
function withUntouchedItems(next: readonly unknown[], olds: readonly OldPart[]): unknown[] {
  const byJson = new Map<string, OldPart[]>()
  for (const old of [...olds].reverse()) {
    const json = JSON.stringify(old.shown)
    if (!byJson.get(json)?.push(old)) byJson.set(json, [old])
  }
  const texts = next.map((item) => JSON.stringify(item))
  const remaining = new Set(texts)
  const gone = new Set([...byJson].flatMap(([json, same]) => (remaining.has(json) ? [] : same)))
  if (texts.some((json) => !byJson.has(json)) && [...gone].some(hasHiddenFields))
    throw new RangeError('an item of an array has changed, and has fields that the schema strips')
  return texts.map((json, i) => {
    const inPlace = olds[i]
    const old = byJson.get(json)?.pop() ?? (inPlace && gone.has(inPlace) ? inPlace : undefined)
    return withUntouchedParts(next[i], old ? [old] : [])
  })
}

/** A schema that adds or removes items has rewritten the array on purpose. */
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
