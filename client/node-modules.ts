/**
 * Declares the parts of Node.js that the client uses. The package must load in a browser, so it
 * cannot import them.
 */

export type Environment = Readonly<Record<string, string | undefined>>

interface NodeProcess {
  readonly env?: Environment
  getBuiltinModule?<Name extends keyof NodeModules>(name: Name): NodeModules[Name]
}

interface NodeModules {
  'node:fs': {
    openSync(path: string, flags: 'r'): number
    readSync(descriptor: number, buffer: Uint8Array): number
    closeSync(descriptor: number): void
  }
  'node:tls': { createSecureContext(options: object): object }
  'node:child_process': { spawn(program: string, args: string[], options: object): Subprocess }
  'node:module': { createRequire(url: string): { resolve(name: string): string } }
  'node:process': { readonly execPath: string }
  'node:http': HttpModule
  'node:https': HttpModule
}

/** A process, one of its pipes, or a socket. */
interface NodeHandle {
  on(event: string, listener: (value: unknown) => void): void
  ref(): void
  unref(): void
}

interface Subprocess extends NodeHandle {
  readonly stdin: NodeHandle & { write(text: string): void; destroy(): void }
  readonly stdout: NodeHandle
  readonly stderr: NodeHandle
}

interface HttpModule {
  Agent: new (options: object) => object
  request(
    url: string,
    options: object,
    onResponse: (response: IncomingResponse) => void
  ): OutgoingRequest
}

export interface IncomingResponse extends AsyncIterable<Uint8Array> {
  readonly statusCode: number
  readonly headersDistinct: Readonly<Record<string, readonly string[]>>
}

interface OutgoingRequest {
  on(event: 'error', listener: (error: Error) => void): OutgoingRequest
  on(event: 'socket', listener: (socket: NodeHandle) => void): OutgoingRequest
  end(body?: Uint8Array): void
}

const nodeProcess: NodeProcess | undefined = Reflect.get(globalThis, 'process')

export const isBrowser = nodeProcess === undefined

export const environment: Environment = nodeProcess?.env ?? {}

/** Whether the modules of Node.js can be loaded. False in a browser, also if a bundler has given it a `process`. */
export const hasNodeModules = nodeProcess?.getBuiltinModule !== undefined

/** Loads a module of Node.js. Throws TypeError unless `hasNodeModules` is true. */
export function nodeModule<Name extends keyof NodeModules>(name: Name): NodeModules[Name] {
  const found = nodeProcess?.getBuiltinModule?.(name)
  if (found !== undefined) return found
  throw new TypeError('own certificates need Node.js; a browser uses its own')
}

const fileBytesMax = 2 * 1024 * 1024

/** Reads a token or PEM file. Throws the system's error, or one with the code `EFBIG` for more than 2 MiB. */
export function readTextFile(path: string): string {
  const { openSync, readSync, closeSync } = nodeModule('node:fs')
  const descriptor = openSync(path, 'r')
  try {
    const bytes = new Uint8Array(fileBytesMax + 1)
    for (let at = 0; at <= fileBytesMax;) {
      const length = readSync(descriptor, bytes.subarray(at))
      if (length === 0) return new TextDecoder().decode(bytes.subarray(0, at))
      at += length
    }
    throw Object.assign(new Error('it is larger than 2 MiB'), { code: 'EFBIG' })
  } finally {
    closeSync(descriptor)
  }
}
