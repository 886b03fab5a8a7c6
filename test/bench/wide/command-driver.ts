/** The rows of the command line. Each side runs its own program, and the time includes the start of that program. */
import { spawn } from 'node:child_process'
import { randomBytes, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { assert } from '../../../core/assert.ts'
import { expectAnswer, measureClosedLoop } from '../compare/closed-loop.ts'
import type { GoPlan } from '../compare/go-generator.ts'
import type { RunReport } from '../measure-run.ts'
import { readCpuMicros } from '../process-cpu.ts'
import type { AnnealSide } from './nodes.ts'
import { ownKey } from './own-key.ts'

/** Runs a turn of a command. A command that outlasts the turn runs to its end. */
export async function measureCommand(
  plan: GoPlan,
  side: AnnealSide,
  signal: AbortSignal
): Promise<RunReport> {
  if (plan.operation === 'start') return measureStart(plan, side, signal)
  const { bucket = '', keys, operation } = plan
  const run = (args: readonly string[], more?: Streams) => runAnneal(side, args, signal, more)
  const source = join(side.folder, `source-of-${operation}`)
  if (!existsSync(source)) {
    if (operation === 'import') await writeFile(source, (await run(['export', bucket])).output)
    if (operation === 'restore') await run(['backup', 'create', source])
  }
  const commands: Record<string, () => Promise<unknown>> = {
    get: async () =>
      expectAnswer(
        Buffer.concat((await run(['get', bucket, ownKey(plan, 0)])).output).length ===
          plan.valueBytes
      ),
    put: () => run(['put', bucket, ownKey(plan, 0), '-'], { input: randomBytes(plan.valueBytes) }),
    ls: async () => expectAnswer((await run(['ls', bucket])).lines === keys),
    watch: async () =>
      expectAnswer(
        (await run(['watch', bucket, '--values', '--json'], { linesMax: keys })).lines >= keys
      ),
    export: async () => expectAnswer((await run(['export', bucket])).lines === keys),
    import: () => run(['import', source, '--into', 'imported']),
    backup: () => run(['backup', 'create', join(side.folder, randomUUID())]),
    restore: () =>
      run(['backup', 'restore', source, '--bucket', bucket, '--into', 'restored', '--yes'])
  }
  const command = commands[operation]
  assert(command !== undefined, 'the command line has the operation of each of its rows')
  return measureClosedLoop(plan, side.pids, signal, command)
}

/** Stops the third node, and times its start until it is ready. The CPU time is that of the new process. */
async function measureStart(
  plan: GoPlan,
  { nodes: [, , node] }: AnnealSide,
  signal: AbortSignal
): Promise<RunReport> {
  if (plan.durationMs === 0) return measureClosedLoop(plan, [], signal, async () => {})
  await node.stop()
  // A start takes longer than this turn, so the loop runs once.
  const report = await measureClosedLoop({ ...plan, durationMs: 10 }, [], signal, () =>
    node.start(signal)
  )
  return { ...report, serverCpuMicrosPerOp: await readCpuMicros([node.pid]) }
}

interface Streams {
  readonly input?: Buffer
  /** Ends the command once it has printed this many lines. */
  readonly linesMax?: number
}

/** Runs a command against the first node, and rejects if it fails. */
async function runAnneal(
  { nodes: [node] }: AnnealSide,
  args: readonly string[],
  signal: AbortSignal,
  { input, linesMax = Number.POSITIVE_INFINITY }: Streams = {}
) {
  const words = [node.options.program, ...args, '--node', node.url]
  const child = spawn(process.execPath, words, { signal, timeout: 300_000 })
  const output: Buffer[] = []
  let lines = 0
  child.stdin.on('error', () => {}).end(input)
  child.stdout.on('data', (chunk: Buffer) => {
    output.push(chunk)
    for (let at = chunk.indexOf('\n'); at >= 0; at = chunk.indexOf('\n', at + 1)) lines++
    if (lines >= linesMax) child.kill('SIGKILL')
  })
  const [stderr] = await Promise.all([text(child.stderr), once(child, 'close')])
  if (child.exitCode !== 0 && lines < linesMax)
    throw new Error(`anneal ${args[0]} failed: ${stderr.trim()}`)
  return { output, lines }
}
