import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'

const root = join(import.meta.dirname, '../..')

const sources = globSync(
  '{backup,bin,cli,client,core,dashboard,deploy,repair,ring,server,storage}/**/*.{ts,tsx,js}',
  { cwd: root, exclude: (path) => /(^|\/)(dist|gen|node_modules)$/.test(path) }
).map((file) => ({ file, text: readFileSync(join(root, file), 'utf8') }))

interface Ban {
  readonly construct: string
  readonly pattern: RegExp
  /** Code that the pattern must find. */
  readonly examples: readonly string[]
  /** The one file that may have it. */
  readonly owner?: string
}

/** Each of these ties the program to details that a release of Node.js or of a library may change without notice. */
const bans: readonly Ban[] = [
  {
    construct: 'a private member of a library or of Node.js',
    pattern:
      /\._[a-z]\w*|\['_[a-z]\w*'\]|Reflect\.\w+\([^,]+, '_|override _(?!read|write|final|destroy|transform|flush)|maxReadMessageLength/,
    examples: [
      'socket._handle',
      "socket['_httpMessage']",
      "Reflect.get(socket, '_parent')",
      'override _createSecureConnector() {',
      'decoder.maxReadMessageLength = 1'
    ]
  },
  {
    construct: "a change to another module's prototype or listeners",
    pattern: /\.prototype\.\w+ =[^=]|setPrototypeOf|removeAllListeners|\.(rawL|l)isteners\(/,
    examples: ['Socket.prototype.write = write', "server.removeAllListeners('connection')"]
  },
  {
    construct: 'tuning for the internals of V8',
    pattern:
      /ShapeKeeper|keepObjectShapes|SequenceMap|setFlagsFromString|allow-natives-syntax|expose-gc/,
    examples: ["v8.setFlagsFromString('--max-lazy')", 'new ShapeKeeper()'],
    owner: 'server/process/heap-options.ts'
  },
  {
    construct: "an access to the memory or the code of a library's WebAssembly",
    pattern: /WebAssembly\.\w|\bHEAPU?\d+\b|readOnlyOffset|stackTop/,
    examples: ['new WebAssembly.Module(edited)', 'lua.HEAPU8[table + 8] = 1']
  },
  {
    construct: 'a protobuf codec that is written by hand',
    pattern: /@bufbuild\/protobuf\/wire|\bBinary(Reader|Writer)\b|\bFieldReader\b|writeMessageHead/,
    examples: ["import { BinaryWriter } from '@bufbuild/protobuf/wire'"]
  },
  {
    construct: 'a route that bypasses Fastify',
    pattern: /const unreachable\b|handler: unreachable\b|\bapp\.routing\b/,
    examples: ['app.route({ url, handler: unreachable })', 'app.routing(request, response)']
  },
  {
    construct: 'a global that the bundler substitutes',
    pattern: /^\s*(inject: \[|define: \{)/m,
    examples: ["  inject: ['globals.ts'],"]
  },
  {
    // A spread hides what a part needs, and supplies its optional options without a trace.
    construct: 'dependencies that are passed by a spread',
    pattern:
      /\.\.\.(this\.#)?(core|assembled|ports)\s*[,}]|new [A-Z]\w*\(\s*\{[\w\s,]*\.\.\.((this\.#)?(options|parts|context|sources|node)\b|new )/,
    examples: [
      'return { ...core, replica }',
      'new Responder({ ...ports, onOpen })',
      'new PeerLink({ ...this.#options, address })',
      'new Discovery({\n  cluster,\n  ...options\n})',
      'new OverviewService({ view, ...new OwnStatus(node) })'
    ]
  },
  {
    construct: 'a word that hides who acts',
    pattern: /\b(whoever|nobody|somebody|anybody|stood still)\b/i,
    examples: ['// Whoever asks first wins.']
  }
]

for (const { construct, pattern, examples, owner } of bans) {
  test(`the program does not contain ${construct}`, () => {
    for (const example of examples) assert.match(example, pattern)
    const found = sources.flatMap(({ file, text }) => {
      const match = pattern.exec(text)
      return match === null || file === owner ? [] : [`${file}: ${match[0]}`]
    })
    assert.deepEqual(found, [])
  })
}

test('the checks find the source files', () => {
  assert.ok(sources.length > 100)
})

test('no two files of the server export the same name', () => {
  const declaration =
    /^export (?:abstract |async )?(?:class|interface|type|function\*?|const) (\w+)/gm
  const declarations = sources
    // These two are programs of their own.
    .filter(({ file }) => !/^(client|dashboard\/page)\//.test(file))
    .flatMap(({ file, text }) => {
      const names = new Set(text.matchAll(declaration).map(([, name]) => name))
      return [...names].map((name) => ({ name, file }))
    })
  const clashes = [...Map.groupBy(declarations, ({ name }) => name)]
    .filter(([, places]) => places.length > 1)
    .map(([name, places]) => `${name}: ${places.map(({ file }) => file).join(', ')}`)
  assert.deepEqual(clashes, [])
})
