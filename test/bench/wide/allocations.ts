import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { HeapProfiler } from 'node:inspector'
import { connect } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { sumOf } from '../../../core/lists.ts'
import { increaseCount } from '../../../core/maps.ts'

type Frame = HeapProfiler.SamplingHeapProfileNode

/** The bytes that the nodes together allocate on V8's heap for one key. */
export interface Allocations {
  readonly bytes: number
  /** The estimates of a sample, the largest first. */
  readonly bySource: readonly (readonly [string, number])[]
}

/** Makes the nodes load the probe, whose sockets lie in `folder`. */
export function probeEnvironment(folder: string): NodeJS.ProcessEnv {
  const probe = JSON.stringify(join(import.meta.dirname, 'allocation-probe.ts'))
  const NODE_OPTIONS = `${process.env['NODE_OPTIONS'] ?? ''} --require ${probe}`
  return { NODE_OPTIONS, ALLOCATION_PROBES: folder }
}

/** Counts what the nodes with these pids allocate while `run` handles its keys. */
export async function countAllocations(
  folder: string,
  pids: readonly number[],
  run: () => Promise<{ readonly operations: number }>
): Promise<Allocations> {
  const sockets = pids.map((pid) => connect(join(folder, String(pid))))
  await Promise.all(sockets.map((socket) => once(socket, 'readable')))
  const { operations } = await run()
  const answers = sockets.map((socket) => json(socket.end()))
  const counts = (await Promise.all(answers)) as { bytes: number; head: Frame }[]
  const sums = new Map<string, number>()
  for (const { head } of counts) addUp(head, '(native)', sums)
  const perKey = (bytes: number) => Math.round(bytes / Math.max(1, operations))
  return {
    bytes: perKey(sumOf(counts, ({ bytes }) => bytes)),
    bySource: [...sums].sort((a, b) => b[1] - a[1]).map(([name, bytes]) => [name, perKey(bytes)])
  }
}

/** A builtin, and what Node.js allocates for a Buffer, count for their caller. */
function addUp(
  { callFrame, selfSize, children }: Frame,
  caller: string,
  sums: Map<string, number>
) {
  const { url, lineNumber } = callFrame
  const source =
    url === '' || /^node:(internal\/)?buffer/.test(url) ? caller : sourceOf(url, lineNumber)
  increaseCount(sums, source, selfSize)
  for (const child of children) addUp(child, source, sums)
}

/** For each bundle, the source file of each line. The bundler names the files in comments. */
const sourcesByBundle = new Map<string, string[]>()

function sourceOf(url: string, line: number): string {
  if (url.includes('/dist/server/') && !sourcesByBundle.has(url)) {
    let source = ''
    const sources = readFileSync(new URL(url), 'utf8')
      .split('\n')
      .map((text) => {
        source = /^\/\/ (\S+\.[cm]?[jt]s)$/.exec(text)?.[1] ?? source
        return source
      })
    sourcesByBundle.set(url, sources)
  }
  return (sourcesByBundle.get(url)?.[line] ?? url).replace(/.*node_modules\//, '')
}
