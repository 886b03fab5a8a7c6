import {
  commandsOf,
  execute,
  fail,
  fitsArity,
  type KeyCommand,
  scriptKeyCountOf
} from '../commands/key-command.ts'
import { OpenKey } from '../commands/open-key.ts'
import { needsSeveralKeys, refusals } from '../commands/refused.ts'
import { keyCommands } from '../commands/table.ts'
import { encodeReply, error, type Reply, status } from '../reply.ts'
import type { LuaSandbox } from './lua-sandbox.ts'
import { type ScriptJob, type ScriptResult, ScriptStopped } from './script-job.ts'

const { reads, writes } = commandsOf('scripts')

/** Runs EVAL on the job's copy of the key. Errors: ScriptStopped. */
export function evaluateScript(sandbox: LuaSandbox, job: ScriptJob): ScriptResult {
  const run: KeyCommand['run'] = (key, [countText, ...words], [, text = '']) => {
    const count = scriptKeyCountOf(countText, words)
    const { source, flags } = parseShebang(text)
    if (job.mode === 'read' && flags?.includes('no-writes') === false)
      fail('Can not execute a script with write flag using *_ro command.')
    const keys = words.slice(0, count)
    const mayWrite = job.mode === 'write' && !flags?.includes('no-writes')
    const call =
      job.mode === 'compile'
        ? null
        : (words: readonly string[]) => runCommand(key, keys[0], mayWrite, words)
    return sandbox.run({ source, keys, args: words.slice(count), call })
  }
  const key = new OpenKey(job.value, job.nowMs, job.valueBytesMax)
  const reply = execute(writes('eval', -3, run), key, ['eval', ...job.args])
  return {
    reply: encodeReply(reply, job.protocol),
    next: key.close(),
    hasSetExpiry: key.hasSetExpiry
  }
}

const keylessCommands = new Map(
  [
    reads('time', 1, ({ nowMs }) => [String(nowMs / 1000n), String((nowMs % 1000n) * 1000n)]),
    reads('ping', -1, (_key, _args, [, text]) => text ?? status('PONG')),
    reads('echo', 2, (_key, _args, [, text = '']) => text)
  ].map((command) => [command.name, command])
)

/** These commands work outside scripts. */
const beyondOneKey = /^(keys|scan|dbsize|flushdb|flushall|select)$/

/** `keyName` is `KEYS[1]`, which is the name of `key`. */
function runCommand(
  key: OpenKey,
  keyName: string | undefined,
  mayWrite: boolean,
  words: readonly string[]
): Reply {
  const name = words[0]?.toLowerCase()
  if (name === undefined) return error('ERR Please specify at least one argument for this call')
  const refusal = beyondOneKey.test(name) ? needsSeveralKeys : refusals.get(name)
  if (refusal !== undefined)
    throw new ScriptStopped(`${name.toUpperCase()} is not supported: ${refusal}`)
  const command = keyCommands.get(name) ?? keylessCommands.get(name)
  if (command === undefined) return error('ERR Unknown command called from script')
  if (!fitsArity(command.arity, words.length))
    return error('ERR Wrong number of args calling command from script')
  if (!mayWrite && !command.isReadOnly)
    return error('ERR Write commands are not allowed from read-only scripts.')
  if (keysOf(name, words).some((named) => named !== keyName)) {
    throw new ScriptStopped(
      `its ${name.toUpperCase()} names a key other than KEYS[1]: a script is atomic on one key, which it must declare`
    )
  }
  return execute(command, key, words)
}

function keysOf(name: string, words: readonly string[]): readonly string[] {
  if (keylessCommands.has(name)) return []
  if (name.startsWith('mset')) return words.filter((_, i) => i % 2 === 1)
  return /^(del|unlink|exists|touch|mget|rename)$/.test(name) ? words.slice(1) : words.slice(1, 2)
}

const knownFlags = ['no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys']

/** Splits off a first line such as `#!lua flags=no-writes`. */
function parseShebang(text: string): { source: string; flags?: string[] } {
  if (!text.startsWith('#!')) return { source: text }
  const end = text.indexOf('\n')
  if (end < 0 || end > 1024) fail('Invalid script shebang')
  const [engine = '', ...options] = text.slice(2, end).trimEnd().split(/\s+/)
  const flags = options.flatMap((option) =>
    option.startsWith('flags=')
      ? option.slice('flags='.length).split(',')
      : fail(`Unknown lua shebang option: ${option}`)
  )
  const unknown = flags.find((flag) => flag !== '' && !knownFlags.includes(flag))
  if (unknown !== undefined) fail(`Unexpected flag in script shebang: ${unknown}`)
  if (engine.toLowerCase() !== 'lua') fail(`Could not find scripting engine '${engine}'`)
  return { source: text.slice(end), flags }
}
