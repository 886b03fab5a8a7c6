/**
 * Runs data-driven tests, in the format of etcd-io/raft's `testdata`:
 *
 *     # A comment that tells the story.
 *     put n1 cart milk w=2
 *     ----
 *     the expected output, up to the next empty line
 *
 * With `REWRITE_TRANSCRIPTS=1` the actual output replaces the expected output in the file. Review
 * the difference before you commit it.
 */
import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'

/** The words after a command's name: `key=value` pairs are options, the others arguments. */
export interface CommandInput {
  readonly args: readonly string[]
  readonly options: Readonly<Record<string, string>>
}

/** Runs one command and returns its output lines. No lines are shown as `ok`. */
export type Command = (input: CommandInput) => readonly string[] | Promise<readonly string[]>

const SEPARATOR = '----'

/** Runs the file's commands in order, and fails at the first whose output differs. */
export async function runTranscript(
  file: URL,
  commands: Readonly<Record<string, Command>>
): Promise<void> {
  const { REWRITE_TRANSCRIPTS: rewrite } = process.env
  const lines = (await readFile(file, 'utf8')).split('\n')
  const rewritten: string[] = []
  for (let at = 0; at < lines.length; at++) {
    const line = lines[at] as string
    rewritten.push(line)
    if (line === '' || line.startsWith('#')) continue

    const place = `${file.pathname}:${at + 1}`
    assert.equal(lines[++at], SEPARATOR, `${place}: "${SEPARATOR}" must follow a command`)
    const expected: string[] = []
    while (lines[at + 1]) expected.push(lines[++at] as string)

    const [name = '', ...words] = line.trim().split(/\s+/)
    const command = commands[name]
    assert.ok(command, `${place}: "${name}" is not one of ${Object.keys(commands).join(', ')}`)
    const output = await command(parseInput(words))
    const actual = output.filter((text) => text !== '').join('\n') || 'ok'
    rewritten.push(SEPARATOR, actual)
    if (!rewrite && actual !== expected.join('\n')) {
      assert.fail(
        `${place}: ${line}\n\nexpected:\n${expected.join('\n')}\n\nactual:\n${actual}\n\n` +
          'If the change is intended, run this test with REWRITE_TRANSCRIPTS=1.'
      )
    }
  }
  if (rewrite) await writeFile(file, rewritten.join('\n'))
}

function parseInput(words: readonly string[]): CommandInput {
  const args: string[] = []
  const options: Record<string, string> = {}
  for (const word of words) {
    const equals = word.indexOf('=')
    if (equals < 0) args.push(word)
    else options[word.slice(0, equals)] = word.slice(equals + 1)
  }
  return { args, options }
}
