import { AnnealError, badBody, checkInput } from '../../core/errors.ts'
import { incremented, valueOfCounter } from './counter.ts'
import { type Document, emptyField, type Field, factCodes, isVacant } from './document.ts'
import {
  canonicalJson,
  elementsOf,
  type FieldType,
  registerOf,
  typeOfField
} from './document-json.ts'
import { formatPointer, type PatchOperation } from './patch.ts'
import { Sight } from './sight.ts'
import type { Tag, WriterProgress } from './writers.ts'

const counterMax = BigInt(Number.MAX_SAFE_INTEGER)
/** Concurrent increments can take a counter beyond its range, and its export must still be accepted. */
const copiedCounterMax = 2n ** 64n
/**
 * The deletes of one patch may copy this many entries. A delete copies those that its client has not seen, so a thousand
 * deletes of one large field would otherwise exhaust the heap.
 */
const copiedEntriesMax = 100_000
const shownPathLengthMax = 200

/** The writer of a patch. `counter` is that of the new version. */
export type Author = Pick<Tag, 'writer'> & Pick<WriterProgress, 'counter'>

/** Applies the operations of one patch to a state, in place, and can take them back. */
export class DocumentEdit {
  readonly #state: Document
  readonly #tag: Tag
  readonly #sight: Sight
  readonly #undo: (() => void)[] = []
  #copiedEntries = 0

  /** `observed` is the state that the client has read, if it named one. */
  constructor(state: Document, author: Author, timeMs: number, observed: Document | null) {
    const { writer, counter } = author
    this.#state = state
    this.#tag = { writer, timeMs, closedIn: 0 }
    this.#sight = new Sight(state, observed ?? state, this.#tag)
    this.#put(state.writers, writer, { timeMs, counter, closedIn: 0 })
  }

  /**
   * Applies one operation. The caller calls `rollBack` after an error.
   *
   * Errors: `wrong_type`; `bad_body` if a counter would leave its range, or the deletes cost too much; those of `Sight`.
   */
  apply({ op, path, argument }: PatchOperation): void {
    switch (op) {
      case 'delete':
        return this.#delete(path)
      case 'remove':
        return this.#remove(path, factCodes.element + argument)
      case 'increment':
        return this.#increment(path, BigInt(argument))
      case 'add':
        return this.#add(path, factCodes.element + argument)
      case 'set':
        return this.#set(path, factCodes.register + argument)
    }
  }

  /** Adds the fields of another document. Errors: DecodeError or SyntaxError if its state is malformed. */
  copy(from: Field, to = this.#state.root): void {
    // The state comes from a client, so its JSON is parsed and written again instead of being trusted.
    const checked = (json: string) => canonicalJson(JSON.parse(json))
    for (const [name, source] of from.children) {
      const type = typeOfField(source)
      if (type === null) continue
      const field = to.children.get(name) ?? emptyField()
      this.#put(to.children, name, field)
      if (type === 'register') this.#record(field, factCodes.register + checked(registerOf(source)))
      else this.#record(field, factCodes[type])
      if (type === 'object') this.copy(source, field)
      else if (type === 'set') {
        for (const json of elementsOf(source))
          this.#record(field, factCodes.element + checked(json))
      } else if (type === 'counter') {
        const value = valueOfCounter(source.counter)
        checkInput(
          value <= copiedCounterMax && value >= -copiedCounterMax,
          'a counter is out of range'
        )
        this.#addToCounter(field, value)
      }
    }
  }

  /** Takes back all changes of this edit. */
  rollBack(): void {
    for (const undo of this.#undo.splice(0).reverse()) undo()
  }

  #add(path: readonly string[], fact: string): void {
    const set = this.#findOrCreate(path, 'set')
    this.#record(set, factCodes.set)
    this.#record(set, fact)
  }

  #set(path: readonly string[], fact: string): void {
    const register = this.#findOrCreate(path, 'register')
    for (const earlier of [...register.facts.keys()]) this.#put(register.facts, earlier, undefined)
    this.#record(register, fact)
  }

  #increment(path: readonly string[], by: bigint): void {
    const field = this.#findOrCreate(path, 'counter')
    const value = valueOfCounter(field.counter) + by
    if ((by > 0n && value > counterMax) || (by < 0n && value < -counterMax)) {
      const message = `the counter ${quotedPath(path)} would be ${value} and must stay within ±${counterMax}: nothing was written`
      throw badBody(message)
    }
    this.#addToCounter(field, by)
  }

  #addToCounter(field: Field, by: bigint): void {
    const before = field.counter
    field.counter = incremented(before, this.#tag, by)
    this.#undo.push(() => {
      field.counter = before
    })
    this.#record(field, factCodes.counter)
  }

  #remove(path: readonly string[], fact: string): void {
    const set = this.#find(path)
    if (set === undefined) return
    checkType(set, path, 'set')
    const unseen = set.facts.get(fact)?.filter((tag) => !this.#sight.sees(tag)) ?? []
    this.#put(set.facts, fact, unseen.length > 0 ? unseen : undefined)
  }

  #delete(path: readonly string[]): void {
    const field = this.#find(path)
    if (field === undefined) return
    if (this.#copiedEntries > copiedEntriesMax) {
      const message = `the deletes of this patch go through more than ${copiedEntriesMax} fields and elements: nothing was written; delete each field only once, or split the patch`
      throw badBody(message)
    }
    // The empty path deletes the whole key, which means each field of the root.
    const parentPath = path.slice(0, -1)
    const parent = this.#find(parentPath) ?? field
    const names = path.length === 0 ? [...field.children.keys()] : path.slice(-1)
    for (const name of names) {
      const child = parent.children.get(name) ?? emptyField()
      const rest = this.#sight.restOf(child, [...parentPath, name])
      this.#copiedEntries += entriesOf(rest)
      this.#put(parent.children, name, isVacant(rest) ? undefined : rest)
    }
  }

  /** Returns the field at a path, if it exists. Errors: `wrong_type` if a field above it is no object. */
  #find(path: readonly string[]): Field | undefined {
    let field: Field | undefined = this.#state.root
    for (const [depth, name] of path.entries()) {
      if (depth > 0) checkType(field, path.slice(0, depth), 'object')
      field = field?.children.get(name)
    }
    return field
  }

  /** Returns the field, and creates it if needed. The objects above it are tagged, so that they survive a concurrent delete. */
  #findOrCreate(path: readonly string[], type: FieldType): Field {
    checkType(this.#find(path), path, type)
    let field = this.#state.root
    for (const [depth, name] of path.entries()) {
      if (depth > 0) this.#record(field, factCodes.object)
      const child = field.children.get(name) ?? emptyField()
      this.#put(field.children, name, child)
      field = child
    }
    return field
  }

  /** Records a fact. The new tag replaces the others, which this patch has seen. */
  #record(field: Field, fact: string): void {
    this.#put(field.facts, fact, [this.#tag])
  }

  /** Sets an entry of a map, or deletes it for undefined, and records how to undo that. */
  #put<Value>(map: Map<string, Value>, key: string, value: Value | undefined): void {
    const write = (one: Value | undefined) =>
      one === undefined ? map.delete(key) : map.set(key, one)
    const before = map.get(key)
    write(value)
    this.#undo.push(() => write(before))
  }
}

function entriesOf({ facts, children }: Field): number {
  return children.values().reduce((sum, child) => sum + 1 + entriesOf(child), facts.size)
}

function checkType(field: Field | undefined, path: readonly string[], wanted: FieldType): void {
  const type = typeOfField(field)
  if (type === null || type === wanted) return
  const named = (one: FieldType) => (one === 'object' ? 'an object' : `a ${one}`)
  const message = `the field ${quotedPath(path)} is ${named(type)}, and the operation needs ${named(wanted)}: nothing was written; delete the field to give it another type`
  throw new AnnealError('wrong_type', message, { fieldType: type })
}

/** Formats a path for an error message. */
function quotedPath(path: readonly string[]): string {
  return JSON.stringify(formatPointer(path).slice(0, shownPathLengthMax))
}
