/** Finds what JSON would change: at run time in a value, and at compile time in a type. */

import { kindOf } from './values.ts'

/**
 * Describes the first part of a value that JSON would not return as it is, or returns null. A field that is undefined counts as
 * absent. An instance of a class passes only if `revived`, which a schema has made from the JSON, has its like in the same place.
 */
export function lossIn(
  value: unknown,
  path: string,
  revived?: unknown,
  parents: readonly object[] = []
): string | null {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return null
  if (Number.isFinite(value) || (typeof value === 'bigint' && value === revived)) return null
  if (typeof value !== 'object') return `${path} is ${kindOf(value)}`
  if (parents.includes(value)) return `${path} contains itself`
  const prototype = Object.getPrototypeOf(value)
  const isRevived = revived instanceof Object && Object.getPrototypeOf(revived) === prototype
  if (typeof Reflect.get(value, 'toJSON') === 'function') {
    const isSame =
      isRevived && 'toJSON' in revived && JSON.stringify(revived) === JSON.stringify(value)
    return isSame ? null : `${path} is ${kindOf(value)} with a toJSON method`
  }
  // The prototypes are not compared with `Object.prototype`, because a test runner may have made the value in another realm.
  const isPlain = Array.isArray(value)
    ? Array.isArray(prototype)
    : prototype === null || Object.getPrototypeOf(prototype) === null
  if (!isPlain && !(isRevived && isRecord(value))) return `${path} is ${kindOf(value)}`
  if (Object.getOwnPropertySymbols({ ...value }).length > 0) return `${path} has a symbol as a key`
  const isList = Array.isArray(value)
  if (isList && Object.keys(value).length > value.length) return `${path} is an array with fields`
  const inside = [...parents, value]
  for (const [name, part] of isList ? value.entries() : Object.entries(value)) {
    if (part === undefined && !isList) continue
    const at = isList ? `${path}[${name}]` : `${path}.${name}`
    const returned = isRevived ? Reflect.get(revived, name) : undefined
    if (!isPlain && typeof part !== 'object' && returned !== part)
      return `the schema does not restore ${at}`
    const loss = lossIn(part, at, returned, inside)
    if (loss !== null) return loss
  }
  return null
}

/** Whether an object has all its content in its fields, unlike an array, a map or a date. */
export function isRecord(value: unknown): boolean {
  return Object.prototype.toString.call(value) === '[object Object]'
}

export const jsonAdvice =
  'JSON cannot return it unchanged, so convert it to plain objects, arrays, strings, finite numbers, booleans or null'

/** Is `true` if a type has a bigint, a symbol or a method, as a Date has, and otherwise `never`. A recursive type ends at the depth 8. */
type HasLoss<T, Depth extends unknown[] = []> = Depth['length'] extends 8
  ? never
  : unknown extends T
    ? never
    : T extends string | number | boolean | null | undefined
      ? never
      : T extends bigint | symbol | ((...parameters: never[]) => unknown)
        ? true
        : T extends readonly (infer Element)[]
          ? HasLoss<Element, [...Depth, 0]>
          : { [Name in keyof T]-?: HasLoss<T[Name], [...Depth, 0]> }[keyof T]

/**
 * Is `string` if JSON can hold a `T`, and otherwise only a text for the compiler's error. Unlike a plain conditional type, the
 * indexed one accepts a string where `T` is a type parameter, so that generic functions can make handles.
 */
export type NameIfJson<T> =
  | { name: string }[true extends HasLoss<T> ? never : 'name']
  | 'JSON cannot return this type unchanged: replace each Date, Map, Set, bigint, byte array and class in it, or pass a schema that restores them'
