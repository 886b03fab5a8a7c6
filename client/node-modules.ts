/** The package has no dependencies and must load in a browser, so it names what it needs of Node.js itself. */

export type Environment = Readonly<Record<string, string | undefined>>

interface NodeProcess {
  readonly env?: Environment
  getBuiltinModule?<Name extends keyof NodeModules>(name: Name): NodeModules[Name]
}

interface NodeModules {
  'node:fs': { readFileSync(path: string, encoding: 'utf8'): string }
  'node:tls': { createSecureContext(options: object): object }
  'node:http': HttpModule
  'node:https': HttpModule
}

interface HttpModule {
  Agent: new (options: object) => object
  request(url: string, options: object, onResponse: (response: Incoming) => void): Outgoing
}

export interface Incoming extends AsyncIterable<Uint8Array> {
  readonly statusCode: number
  readonly headersDistinct: Readonly<Record<string, readonly string[]>>
}

interface Outgoing {
  on(event: 'error', listener: (error: Error) => void): Outgoing
  end(body?: Uint8Array): void
}

const nodeProcess: NodeProcess | undefined = Reflect.get(globalThis, 'process')

export const environment: Environment = nodeProcess?.env ?? {}

/** False in a browser, and in Node.js before 20.16 and 22.3. */
export const hasNodeModules = nodeProcess?.getBuiltinModule !== undefined

/** Throws TypeError unless `hasNodeModules`. */
export function nodeModule<Name extends keyof NodeModules>(name: Name): NodeModules[Name] {
  const found = nodeProcess?.getBuiltinModule?.(name)
  if (found !== undefined) return found
  throw new TypeError('own certificates need Node.js 20.16, 22.3 or later; a browser uses its own')
}
