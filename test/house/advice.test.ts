/** Checks that what a message names does exist, and that no message gives advice that is known to fail or to do harm. */
import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Command } from 'commander'
import { parseSync, Visitor } from 'oxc-parser'
import { createProgram } from '../../cli/program.ts'
import { groups, settings, settingsByPath } from '../../server/config/settings.ts'
import { blankTerminal } from '../cli/reference.ts'

const root = join(import.meta.dirname, '../..')
const read = (file: string) => readFileSync(join(root, file), 'utf8')
const files = (pattern: string) =>
  globSync(pattern, { cwd: root, exclude: (path) => /(^|\/)(dist|gen|node_modules)$/.test(path) })

interface Text {
  readonly file: string
  readonly text: string
}

/** Returns the strings and templates of a source file. An expression in a template becomes `…`. */
function literalsOf(file: string): Text[] {
  const found: Text[] = []
  new Visitor({
    Literal({ value }) {
      if (typeof value === 'string') found.push({ file, text: value })
    },
    TemplateLiteral({ quasis }) {
      found.push({ file, text: quasis.map(({ value }) => value.cooked).join('…') })
    }
  }).visit(parseSync(file, read(file)).program)
  return found
}

const literals = files(
  '{backup,bin,cli,client,core,dashboard,repair,ring,server,storage}/**/*.{ts,tsx,js}'
).flatMap(literalsOf)
const pythonLiterals = files('client/python/src/**/*.py').flatMap((file) =>
  [...read(file).matchAll(/"[^"\n]*"/g)].map(([text]) => ({ file, text }))
)
/** The table of operation ids has no messages. `openapi.test.ts` checks that it lists exactly the routes. */
const messages = [...literals, ...pythonLiterals].filter(
  ({ file, text }) => text.includes(' ') && file !== 'server/http/schemas/operation-ids.ts'
)
/** The code in the prose of the users' pages. `npm run check:docs` runs their blocks of code. */
const quotes = files(
  '{README.md,client/README.md,client/python/README.md,docs/{how-to,reference,tutorial}/*.md,deploy/prometheus/*.yml}'
).flatMap((file) =>
  [
    ...read(file)
      .replaceAll(/```.*?```/gs, '')
      .matchAll(/`[^`]+`/g)
  ].map(([text]) => ({ file, text }))
)

/** Lists the matches of a pattern that do not exist, each with its file. */
function unknown(texts: readonly Text[], pattern: RegExp, exists: (name: string) => boolean) {
  const named = texts.flatMap(({ file, text }) =>
    [...text.matchAll(pattern)].map(([name]) => ({ file, name }))
  )
  assert.notEqual(named.length, 0, `nothing matches ${pattern}`)
  return named.filter(({ name }) => !exists(name)).map(({ file, name }) => `${file}: ${name}`)
}

const program = await createProgram(blankTerminal)
const flagsOf = (command: Command) =>
  command
    .createHelp()
    .visibleOptions(command)
    .map(({ long }) => long)
const allFlags = (command: Command): unknown[] => [
  ...flagsOf(command),
  ...command.commands.flatMap(allFlags)
]

/** Whether the words after `anneal` select a command that has all their flags. */
function isCommand(line: string): boolean {
  let command = program
  for (const word of line.split(/\s+/).slice(1)) {
    const [flag] = /^--[a-z][a-z-]*/.exec(word) ?? []
    const child = command.commands.find((one) => one.name() === word)
    if (child !== undefined) command = child
    else if (flag !== undefined && !flagsOf(command).includes(flag)) return false
    else if (/^[a-z-]+$/.test(word) && flag === undefined && !takesWord(command, line)) return false
  }
  return true
}

/** Whether a word that is no subcommand can be an argument, or the value of a flag. */
function takesWord(command: Command, line: string): boolean {
  return command.registeredArguments.length > 0 || (command !== program && line.includes(' --'))
}

test('every command that a message or a page names exists, with its flags', () => {
  const commandLines = /(?<=`|\$ )anneal [^`|>\n]+|(?<=see |run )anneal [a-z]+/g
  assert.deepEqual(unknown([...messages, ...quotes], commandLines, isCommand), [])
})

test('a wrong command, subcommand or flag would be found', () => {
  const wrong = ['anneal heal', 'anneal node add n1', 'anneal repair pause --full']
  assert.deepEqual(wrong.filter(isCommand), [])
})

test('every flag that a message names belongs to a command', () => {
  // The demo shows a command line of curl, and the launcher one of npm.
  const flags = new Set([...allFlags(program), '--data-binary', '--allow-git'])
  // These texts are for other programs: the shells, the browser and blockdev.
  const own = messages.filter(
    ({ file }) => !/^(cli\/completion|dashboard)\/|read-ahead\.ts$/.test(file)
  )
  assert.deepEqual(
    unknown(own, /(?<![\w-])--[a-z][a-z-]*/g, (flag) => flags.has(flag)),
    []
  )
})

test('every setting that a message names exists', () => {
  const paths = new RegExp(`(?<![\\w./-])(${[...groups.keys()].join('|')})(\\.[a-zA-Z]\\w*)+`, 'g')
  // A secret also has a setting for its file.
  const exists = (path: string) =>
    groups.has(path) || settingsByPath.has(path) || settingsByPath.has(path.replace(/File$/, ''))
  // In a script, `redis.call` is a function.
  const outsideLua = messages.filter(({ file }) => !file.startsWith('server/redis/scripts/'))
  assert.deepEqual(unknown(outsideLua, paths, exists), [])
})

test('every variable that a message names is a setting, or is read by a program', () => {
  const known = new Set([
    ...settings.flatMap(({ variables }) => variables.flatMap((name) => [name, `${name}_FILE`])),
    ...literals.map(({ text }) => text)
  ])
  assert.deepEqual(
    unknown(messages, /\bANNEAL_\w+/g, (name) => known.has(name)),
    []
  )
})

test('every route and page that a message names exists', () => {
  // A route is registered with its path as a string of its own.
  const paths = new Set(
    literals.filter(({ file }) => /^(server|dashboard)\//.test(file)).map(({ text }) => text)
  )
  const routes = /(?<=\b(GET|PUT|POST|PATCH|DELETE) )\/[\w./]*\w(?![\w/])/g
  assert.deepEqual(
    unknown(messages, routes, (path) => paths.has(path)),
    []
  )
  assert.deepEqual(
    unknown(literals, /\bdocs\/[\w/-]+\.md/g, (page) => existsSync(join(root, page))),
    []
  )
})

const harmful = [
  {
    advice: 'to repeat a write whose outcome is unknown, even if it would count twice',
    pattern:
      /(outcome is unknown|may or may not|may still take effect)(?!.*twice).*(retry|repeat|again)/
  },
  {
    advice: 'to change the type of a bucket that may have keys',
    pattern: /give the bucket \{"type"|create a bucket with/
  },
  {
    advice: 'to drop a bucket, without saying that this deletes its keys',
    pattern: /\bdrop the bucket(?!.*keys)/i
  },
  {
    advice: 'to repair only the node that the command happens to ask',
    pattern: /run `anneal repair`/
  }
]

for (const { advice, pattern } of harmful) {
  test(`no message advises ${advice}`, () => {
    assert.deepEqual(
      messages.filter(({ text }) => pattern.test(text)),
      []
    )
  })
}
