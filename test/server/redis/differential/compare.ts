import { timed, unordered } from './sequences.ts'
import { type Pipeline, partsOf } from './valkey.ts'

/** With these, Valkey keeps a hash in the order of insertion even if it has a long value. */
export const valkeyFlags = ['--hash-max-listpack-value', '100000']

/** Sends the commands to both servers, and describes the first reply that differs. */
export async function firstDifference(
  commands: string[][],
  anneal: Pipeline,
  valkey: Pipeline
): Promise<string | null> {
  const startMs = Date.now()
  const [theirs, ours] = await Promise.all([valkey(commands), anneal(commands)])
  const elapsedMs = Date.now() - startMs + 1
  const at = commands.findIndex(
    ([name = ''], i) => !agree(name, ours[i] ?? '', theirs[i] ?? '', elapsedMs)
  )
  return at < 0
    ? null
    : JSON.stringify({ at, command: commands[at], anneal: ours[at], valkey: theirs[at] })
}

function agree(name: string, ours: string, theirs: string, elapsedMs: number): boolean {
  if (unordered.test(name)) return sorted(ours) === sorted(theirs)
  if (!timed.test(name) || !/^:\d/.test(ours) || !/^:\d/.test(theirs)) return ours === theirs
  const distance = Math.abs(Number(BigInt(ours.slice(1)) - BigInt(theirs.slice(1))))
  return distance <= (/^p/i.test(name) ? elapsedMs : Math.ceil(elapsedMs / 1000))
}

function sorted(reply: string): string {
  if (!/^[*~]/.test(reply)) return reply
  const [head, ...items] = partsOf(reply)
  return head + items.map(sorted).sort().join('')
}
