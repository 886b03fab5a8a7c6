import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseAllDocuments } from 'yaml'

const root = join(import.meta.dirname, '../..')

/** A node of a YAML document. Reading a missing value fails the test with its path. */
export class YamlNode {
  readonly value: unknown
  readonly path: string

  constructor(value: unknown, path: string) {
    this.value = value
    this.path = path
  }

  /** Returns a descendant, whose value is undefined if it is missing. */
  at(...steps: readonly (string | number)[]): YamlNode {
    let value = this.value
    for (const step of steps) {
      value = typeof value === 'object' && value !== null ? Reflect.get(value, step) : undefined
    }
    return new YamlNode(value, [this.path, ...steps].join(' / '))
  }

  get text(): string {
    assert.ok(typeof this.value === 'string', `${this.path} is a string`)
    return this.value
  }

  get number(): number {
    assert.ok(typeof this.value === 'number', `${this.path} is a number`)
    return this.value
  }

  get list(): readonly YamlNode[] {
    assert.ok(Array.isArray(this.value), `${this.path} is a list`)
    return this.value.map((_, index) => this.at(index))
  }

  get texts(): readonly string[] {
    return this.list.map(({ text }) => text)
  }

  get keys(): readonly string[] {
    assert.ok(typeof this.value === 'object' && this.value !== null, `${this.path} is a mapping`)
    return Object.keys(this.value)
  }

  get record(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.keys.map((key) => [key, this.at(key).text]))
  }
}

/** All documents of a file of this repository, with merge keys resolved. */
function readYaml(path: string): readonly YamlNode[] {
  return parseYaml(readFileSync(join(root, path), 'utf8'), path)
}

/** All documents of a text. `path` names it in messages. */
export function parseYaml(text: string, path: string): readonly YamlNode[] {
  const documents = parseAllDocuments(text, { merge: true })
  assert.ok(Array.isArray(documents), `${path} has documents`)
  return documents.map((document) => {
    assert.deepEqual(document.errors, [], path)
    return new YamlNode(document.toJS(), path)
  })
}

/** The only document of a file. */
export function readOnlyYaml(path: string): YamlNode {
  const [document, ...more] = readYaml(path)
  assert.ok(document !== undefined && more.length === 0, `${path} is one document`)
  return document
}
