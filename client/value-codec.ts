/** Turns the values of a handle into JSON and back. */

import { AnnealClientError, hasCode } from './client-error.ts'
import { oldestFirst } from './edit.ts'
import { parseAsStored, parseExactly, stringifyExactly } from './exact-json.ts'
import { jsonAdvice, lossIn } from './json.ts'
import { hasHiddenFields, type OldPart, withUntouchedParts } from './kept-fields.ts'
import type { Sibling } from './types.ts'

/** The part of [Standard Schema](https://standardschema.dev) that a handle uses. Zod, Valibot and ArkType implement it. */
export interface StandardSchema<T> {
  readonly '~standard': {
    readonly validate: (value: unknown) => Validation<T> | Promise<Validation<T>>
  }
}

type Validation<T> =
  | { readonly value: T; readonly issues?: undefined }
  | { readonly issues: readonly { readonly message: string }[] }

const utf8 = new TextDecoder('utf-8', { fatal: true })

/** The values of one bucket. Every method fails with `invalid_value`. */
export class ValueCodec<T> {
  readonly #bucket: string
  readonly #schema: StandardSchema<T> | undefined

  constructor(bucket: string, schema: StandardSchema<T> | undefined) {
    this.#bucket = bucket
    this.#schema = schema
  }

  async decode(key: string, json: string | Uint8Array): Promise<T> {
    const parsed = this.#parse(key, json)
    if (this.#schema === undefined) return parsed as T
    const result = await this.#schema['~standard'].validate(parsed)
    if (result.issues === undefined) return result.value
    throw this.invalid(
      key,
      `fails the schema: ${result.issues.map(({ message }) => message).join('; ')}`
    )
  }

  /** Checks the JSON and not the given value, because that is what a reader will get. */
  async encode(key: string, value: T): Promise<string> {
    const loss = lossIn(value, 'value')
    if (loss !== null && !(await this.#isRestored(key, value)))
      throw this.invalid(key, `cannot be written, because ${loss}: ${jsonAdvice}`)
    const text = stringifyExactly(value)
    if (this.#schema === undefined) return text
    // Each update passes the value through the schema again.
    const once = await this.#shown(key, text)
    if (once === text || once === (await this.#shown(key, once))) return text
    throw this.invalid(
      key,
      'would change at each update: the schema must leave its own output as it is'
    )
  }

  /** Returns the JSON of an edit, with those parts of the replaced values that the application could not see. */
  async withUntouched(key: string, text: string, replaced: readonly Sibling[]): Promise<string> {
    const found = await Promise.all(oldestFirst(replaced).map((one) => this.#oldOf(key, one)))
    const olds = found.flat()
    if (olds.length === 0) return text
    try {
      const whole = JSON.stringify(withUntouchedParts(parseAsStored(text), olds))
      // A schema that renames a field or sorts an array may make another value of what is kept.
      if (whole === text || (await this.#shown(key, whole)) === (await this.#shown(key, text)))
        return whole
    } catch (thrown) {
      if (thrown instanceof RangeError) throw this.#unclearEdit(key)
      if (!hasCode(thrown, 'invalid_value')) throw thrown
    }
    if (olds.some(hasHiddenFields)) throw this.#unclearEdit(key)
    return text
  }

  #unclearEdit(key: string): AnnealClientError {
    return this.invalid(
      key,
      'has fields that the schema strips, and this edit cannot tell where they belong, so nothing was written: let the schema keep unknown fields, or replace the whole value on purpose'
    )
  }

  invalid(key: string, problem: string): AnnealClientError {
    return AnnealClientError.invalidValue(
      `the value of key ${JSON.stringify(key)} in bucket ${JSON.stringify(this.#bucket)} ${problem}`
    )
  }

  #parse(key: string, json: string | Uint8Array): unknown {
    const refuse = (): never => {
      throw this.invalid(
        key,
        'has an integer beyond 2^53, which a JavaScript number would round: store it as a string, or give the handle a schema, which gets it as a bigint'
      )
    }
    try {
      const text = typeof json === 'string' ? json : utf8.decode(json)
      return parseExactly(text, this.#schema === undefined ? refuse : BigInt)
    } catch (thrown) {
      throw thrown instanceof AnnealClientError ? thrown : this.invalid(key, 'is not JSON')
    }
  }

  /** Returns the JSON of the value that a read would give to the application. */
  async #shown(key: string, json: string | Uint8Array): Promise<string> {
    return stringifyExactly(await this.decode(key, json))
  }

  /** Returns nothing for a value that the handle shows whole, and for one that it cannot show. */
  async #oldOf(key: string, { value }: Sibling): Promise<OldPart[]> {
    const shown = await this.#shown(key, value).catch(() => undefined)
    if (shown === undefined) return []
    const text = utf8.decode(value)
    return shown === text ? [] : [{ stored: parseAsStored(text), shown: parseAsStored(shown) }]
  }

  /** Whether the schema makes the value from its JSON again, as one that turns a string into a Date does. */
  async #isRestored(key: string, value: T): Promise<boolean> {
    try {
      return lossIn(value, 'value', await this.decode(key, stringifyExactly(value))) === null
    } catch {
      // The value has a cycle, or its JSON fails the schema.
      return false
    }
  }
}
