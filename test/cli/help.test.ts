import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Command } from 'commander'
import { createProgram } from '../../cli/program.ts'
import { run } from './fake-terminal.ts'
import { blankTerminal } from './reference.ts'

/** Lists a command and its descendants, each with the words that select it. */
function flatten(command: Command, place: string[]): { command: Command; place: string[] }[] {
  return [
    { command, place },
    ...command.commands.flatMap((one) => flatten(one, [...place, one.name()]))
  ]
}

const tree = flatten(await createProgram(blankTerminal), [])

/** Splits a line like a shell, dropping quotes and redirections. */
function wordsOf(line: string): readonly string[] {
  const words = [...line.matchAll(/"([^"]*)"|'([^']*)'|(\S+)/g)]
  const end = words.findIndex(([, , , plain]) => plain !== undefined && /^[<>|]/.test(plain))
  const kept = end < 0 ? words : words.slice(0, end)
  return kept.map(([, double, single, plain]) => double ?? single ?? plain ?? '')
}

/** Parses and validates a command line without running it. */
async function parse(args: readonly string[]): Promise<readonly string[]> {
  const program = await createProgram(blankTerminal)
  let reached: readonly string[] = []
  const idle = (command: Command, place: readonly string[]): void => {
    if (
      command.commands.length === 0 ||
      command.registeredArguments.length > 0 ||
      isRunnable(place)
    ) {
      command.action(() => {
        reached = place
      })
    }
    for (const one of command.commands) idle(one, [...place, one.name()])
  }
  idle(program, [])
  await program.parseAsync(args, { from: 'user' })
  return reached
}

/** The group `anneal node` does nothing by itself. */
function isRunnable(place: readonly string[]): boolean {
  return place.length > 0 && place.join(' ') !== 'node'
}

test('the tests below cover more than 20 commands', () => {
  assert.ok(tree.length > 20, `${tree.length}`)
})

for (const one of tree) {
  const name = ['anneal', ...one.place].join(' ')
  test(`${name} --help describes every option and has examples that parse`, async () => {
    const { exitCode, stdout, stderr } = await run([...one.place, '--help'])
    assert.deepEqual([exitCode, stderr], [0, ''])
    assert.ok(stdout.startsWith(`Usage: ${name}`))
    assert.notEqual(one.command.description(), '')
    for (const { flags: names, description } of one.command.options) {
      assert.notEqual(description.trim(), '', `${name} ${names} has a description`)
      const line = stdout.split('\n').find((text) => text.includes(`  ${names}`))
      const start = description.split(' ').slice(0, 2).join(' ')
      assert.ok(line?.includes(start) === true, `${names} is described: ${stdout}`)
    }
    for (const argument of one.command.registeredArguments) {
      assert.notEqual(argument.description, '', `${name} <${argument.name()}> has a description`)
    }
    const [, section = ''] = /\nExamples?:\n((?: {2}\$ .*\n?)+)/.exec(stdout) ?? []
    const examples = [...section.matchAll(/\$ (.*)/g)].map(([, example = '']) => example)
    assert.ok(examples.length > 0, `${name} has an example: ${stdout}`)
    for (const example of examples) {
      const [program, ...args] = wordsOf(example)
      assert.equal(program, 'anneal')
      const reached = await parse(args)
      assert.deepEqual(reached.slice(0, one.place.length), one.place, example)
      assert.notEqual(reached.length, 0, example)
    }
  })
}

test('an example with a mistake would be found', async () => {
  await assert.rejects(parse(['repair', 'pause', '--full']), /unknown option '--full'/)
  await assert.rejects(parse(['status', '--nodes', 'x']), /unknown option/)
  await assert.rejects(parse(['frobnicate']), /unknown command/)
  await assert.rejects(parse(['put', 'b', 'k', '--w', 'most']), /argument 'most' is invalid/)
})

test('a misspelt subcommand lists the valid ones', async () => {
  for (const [group = '', word = '', known = ''] of [
    ['repair', 'statsu', 'status'],
    ['quarantine', 'dorp', 'drop'],
    ['demo', 'kil', 'kill']
  ]) {
    const { exitCode, stderr } = await run([group, word])
    assert.equal(exitCode, 2)
    for (const name of [group, word, known]) assert.match(stderr, new RegExp(`\\b${name}\\b`))
  }
})

test('options of a group work before and after its subcommand', async () => {
  const dead = 'http://127.0.0.1:2'
  for (const args of [
    ['repair', '--node', dead, 'status', '--json'],
    ['repair', '--json', 'status', '--node', dead],
    ['quarantine', 'drop', 'x', '--node', dead, '--json']
  ]) {
    const { exitCode, stdout, stderr } = await run(args, { env: { ANNEAL_NODE: '::' } })
    assert.equal(exitCode, 1, stderr)
    assert.match(stderr, /127\.0\.0\.1:2/)
    assert.equal(JSON.parse(stdout).error.code, 'unreachable')
  }
  const demo = await run(['demo', 'kill', '--http-port', '7'])
  assert.match(demo.stderr, /no demo running on that port/)
})

test('help finds subcommands and rejects unknown ones', async () => {
  const { exitCode, stdout } = await run(['help', 'repair', 'pause'])
  assert.equal(exitCode, 0)
  assert.match(stdout, /^Usage: anneal repair pause /)
  const unknown = await run(['help', 'repair', 'nosuch'])
  assert.equal(unknown.exitCode, 2)
  assert.match(unknown.stderr, /unknown command 'repair nosuch'/)
})
