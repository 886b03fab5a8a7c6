import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Command } from './code-blocks.ts'
import { failing, whyNot } from './exceptions.ts'
import {
  adminShell,
  commandsOfPage,
  installation,
  isForServers,
  scriptOf,
  type Way,
  ways
} from './servers.ts'

const root = join(import.meta.dirname, '../..')
const commandSeconds = 60
const blockSeconds = 300
const help = `npm run check:docs [-- PAGE...]

Runs the commands of README.md, the tutorial and the how-to guides, as written. Each page gets its own demo
cluster on ports 8801 to 8803. A guide for servers gets a cluster that install.md has installed from the release
archive instead, on machines that are Linux namespaces; that needs root. At the same time, it runs as a trial
on one machine. Lists the skipped commands with their reasons.`

interface Page {
  readonly name: string
  readonly commands: readonly Command[]
}

function pagesNamed(wanted: readonly string[]): Page[] {
  const inFolder = (folder: string) =>
    readdirSync(join(root, folder))
      .filter((name) => name.endsWith('.md'))
      .map((name) => `${folder}/${name}`)
  const names = ['README.md', ...inFolder('docs/tutorial'), ...inFolder('docs/how-to')]
  const unknown = wanted.filter((name) => !names.includes(name))
  if (unknown.length > 0) throw new Error(`no such page: ${unknown.join(', ')}`)
  return names
    .filter((name) => wanted.length === 0 || wanted.includes(name))
    .map((name) => ({ name, commands: commandsOfPage(name) }))
}

/** A shell that runs commands one at a time, as a reader would. */
class Shell {
  readonly #child: ChildProcess
  #output = ''
  #ended: (exitCode: number) => void = () => {}

  constructor(directory: string, launcher: readonly string[] = []) {
    const path = [join(root, 'node_modules/.bin'), process.env['PATH']].join(delimiter)
    this.#child = spawn('env', [...launcher, 'bash', '--noprofile', '--norc'], {
      cwd: directory,
      env: { ...process.env, PATH: path, NO_COLOR: '1' },
      stdio: ['pipe', 'pipe', 'pipe'],
      detached: true
    })
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      if (stream === null) continue
      createInterface({ input: stream }).on('line', (line) => {
        const end = /^__ended__ (\d+)$/.exec(line)
        if (end === null) this.#output += `${line}\n`
        else this.#ended(Number(end[1]))
      })
    }
  }

  async run(
    command: string,
    seconds = commandSeconds
  ): Promise<{ exitCode: number; output: string }> {
    this.#output = ''
    const exitCode = await new Promise<number>((resolve) => {
      const timer = setTimeout(() => resolve(-1), seconds * 1000)
      this.#ended = (code) => {
        clearTimeout(timer)
        resolve(code)
      }
      this.#child.stdin?.write(`${command}\nprintf '\\n__ended__ %s\\n' $?\n`)
    })
    return { exitCode, output: this.#output }
  }

  /** Kills the shell and its background processes. */
  end(): void {
    if (this.#child.pid !== undefined) process.kill(-this.#child.pid, 'SIGKILL')
  }
}

/** Links the repository into a temporary directory, so that a page leaves no files in the real one. */
function workingCopy(): string {
  const directory = mkdtempSync(join(tmpdir(), 'anneal-docs-'))
  for (const name of readdirSync(root)) {
    if (name !== '.git') symlinkSync(join(root, name), join(directory, name))
  }
  return directory
}

async function startDemo(directory: string): Promise<ChildProcess> {
  const data = join(directory, 'demo-data')
  const child = spawn(process.execPath, [join(root, 'bin/anneal.js'), 'demo', '--data', data], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, NO_COLOR: '1' }
  })
  let said = ''
  await new Promise<void>((resolve, reject) => {
    for (const stream of [child.stdout, child.stderr]) {
      createInterface({ input: stream }).on('line', (line) => {
        said += `${line}\n`
        if (line.startsWith('Stop:')) resolve()
      })
    }
    child.once('close', () => reject(new Error(`the demo did not start:\n${said}`)))
  })
  return child
}

async function stopDemo(child: ChildProcess): Promise<void> {
  const closed = new Promise((resolve) => child.once('close', resolve))
  if (child.exitCode === null && child.kill('SIGINT')) await closed
}

/** Installs a cluster, and pastes the blocks of a guide into its admin shell. Stops at the first that fails. */
async function runGuide(name: string, todo: readonly Command[], way: Way): Promise<number> {
  const install = commandsOfPage(installation).filter(
    ({ text }) => whyNot(installation, text) === null
  )
  const steps = [
    ...(name === installation ? [] : install.map((block) => ({ page: installation, ...block }))),
    ...todo.map((block) => ({ page: name, ...block }))
  ]
  const directory = mkdtempSync(join(tmpdir(), 'anneal-docs-'))
  const shell = new Shell(directory, adminShell(directory, way))
  try {
    for (const { page, line, text } of steps) {
      const { exitCode, output } = await shell.run(scriptOf(page, text, way), blockSeconds)
      if (exitCode === 0) continue
      console.log(
        `  ${page}:${line} (${way}): exit code ${exitCode}\n${output.replaceAll(/^/gm, '    ')}`
      )
      return 1
    }
    return 0
  } finally {
    shell.end()
    rmSync(directory, { recursive: true, force: true, maxRetries: 10 })
  }
}

/** Returns the number of commands that failed. */
async function runPage({ name, commands }: Page): Promise<number> {
  const todo = commands.filter(({ text }) => whyNot(name, text) === null)
  console.log(`${name}: ${todo.length} of ${commands.length} commands`)
  if (todo.length === 0) return 0
  if (isForServers(name)) {
    // Both ways run at once, because a guide spends much of its time waiting.
    const failures = await Promise.all(ways.map((way) => runGuide(name, todo, way)))
    return failures.reduce((sum, count) => sum + count)
  }
  const directory = workingCopy()
  const demo = await startDemo(directory)
  const shell = new Shell(directory)
  // Some pages use the installed command.
  await shell.run(`anneal() { node '${root}/bin/anneal.js' "$@"; }`)
  const met = new Map<string, number>()
  let wrong = 0
  try {
    for (const { line, text } of todo) {
      const nth = (met.get(text) ?? 0) + 1
      met.set(text, nth)
      const { exitCode, output } = await shell.run(text)
      const expected =
        failing.find((other) => other.page === name && other.command === text && other.nth === nth)
          ?.exitCode ?? 0
      const refused = /^HTTP\/1.1 (4(?!04)\d\d|5\d\d).*$/m.exec(output)
      if (exitCode === expected && refused === null) continue
      wrong++
      const what = refused === null ? `exit code ${exitCode} instead of ${expected}` : refused[0]
      console.log(`  ${name}:${line}: ${text}\n    ${what}\n${output.replaceAll(/^/gm, '    ')}`)
    }
  } finally {
    shell.end()
    await stopDemo(demo)
    rmSync(directory, { recursive: true, force: true })
  }
  return wrong
}

const wanted = process.argv.slice(2)
if (wanted.includes('--help')) {
  console.log(help)
} else {
  const pages = pagesNamed(wanted)
  let wrong = 0
  for (const page of pages) wrong += await runPage(page)
  for (const { name, commands } of pages) {
    for (const { line, text } of commands) {
      const why = whyNot(name, text)
      if (why !== null)
        console.log(`NOT RUN ${name}:${line}: ${text.split('\n')[0]?.slice(0, 60)} (${why})`)
    }
  }
  console.log(wrong === 0 ? 'all commands did what they should' : `${wrong} commands failed`)
  process.exitCode = wrong === 0 ? 0 : 1
}
