/** The JSON of documents: the canonical text of values, the type of a field, and the document as a client sees it. */
import { badBody } from '../../core/errors.ts'
import { documentDepthMax } from '../../core/limits.ts'
import { compareByKey, compareText, sortedByKey } from '../../core/order.ts'
import { valueOfCounter } from './counter.ts'
import { type Field, factCodes } from './document.ts'

export type FieldType = 'object' | 'set' | 'counter' | 'register'

/**
 * Returns the text of a parsed JSON value with sorted names, so that equal values have equal texts.
 * Errors: `bad_body` if it nests too deeply, or has a number that JSON.parse may have rounded.
 */
export function canonicalJson(value: unknown, depth = 0): string {
  if (typeof value === 'number' && !(Math.abs(value) <= Number.MAX_SAFE_INTEGER)) {
    const message = `a value has a number beyond ±${Number.MAX_SAFE_INTEGER}, which cannot be stored exactly: send it as a string`
    throw badBody(message)
  }
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  if (depth >= documentDepthMax) {
    throw badBody(`a value nests more than ${documentDepthMax} levels deep`)
  }
  if (Array.isArray(value)) return `[${value.map((one) => canonicalJson(one, depth + 1)).join()}]`
  const members = Object.entries(value)
    .sort(compareByKey)
    .map(([name, one]) => `${JSON.stringify(name)}:${canonicalJson(one, depth + 1)}`)
  return `{${members.join()}}`
}

/**
 * Returns the type of a field, or null if it is absent. If concurrent patches gave it several types, the first in this
 * order hides the others until the field is deleted.
 */
export function typeOfField(field: Field | undefined): FieldType | null {
  if (field === undefined) return null
  if (field.facts.has(factCodes.object)) return 'object'
  if (field.facts.has(factCodes.set)) return 'set'
  if (field.facts.has(factCodes.counter)) return 'counter'
  return field.facts.size > 0 ? 'register' : null
}

export function elementsOf(field: Field): string[] {
  const elements = [...field.facts.keys()].filter((fact) => fact.startsWith(factCodes.element))
  return elements.map((fact) => fact.slice(1))
}

/** Returns the JSON of the latest write to a register. */
export function registerOf(field: Field): string {
  let winner = { writer: '', timeMs: -1 }
  let json = 'null'
  for (const [fact, tags] of field.facts) {
    for (const tag of fact.startsWith(factCodes.register) ? tags : []) {
      if ((tag.timeMs - winner.timeMs || compareText(tag.writer, winner.writer)) <= 0) continue
      winner = tag
      json = fact.slice(1)
    }
  }
  return json
}

/** Returns the JSON of an object, with sorted names. It builds text, so no name becomes a property. */
export function objectJson({ children }: Field): string {
  const members: string[] = []
  for (const [name, child] of sortedByKey(children)) {
    const type = typeOfField(child)
    if (type !== null) members.push(`${JSON.stringify(name)}:${jsonOf[type](child)}`)
  }
  return `{${members.join()}}`
}

const jsonOf: Readonly<Record<FieldType, (field: Field) => string>> = {
  object: objectJson,
  set: (field) => `[${sortedElements(field).join()}]`,
  counter: ({ counter }) => String(valueOfCounter(counter)),
  register: registerOf
}

/** Sorts numbers by value, then strings, then all other values by their JSON. */
function sortedElements(field: Field): string[] {
  const keyed = elementsOf(field).map((json) => {
    if (json.startsWith('"')) return { json, rank: 1, number: 0, text: String(JSON.parse(json)) }
    const number = Number(json)
    return Number.isNaN(number)
      ? { json, rank: 2, number: 0, text: json }
      : { json, rank: 0, number, text: '' }
  })
  return keyed
    .sort((a, b) => a.rank - b.rank || a.number - b.number || compareText(a.text, b.text))
    .map(({ json }) => json)
}
