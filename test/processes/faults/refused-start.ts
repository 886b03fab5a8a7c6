import { renameSync } from 'node:fs'
import { AnnealClient } from '../../../client/index.ts'
import { send } from '../../support/http-request.ts'
import type { ServerProcess } from '../harness/server-process.ts'
import type { Arena } from './arena.ts'
import { databaseOf } from './row-damage.ts'

const startSeconds = 60

/** Starts a node with damaged files, follows its advice if it refuses, and describes the outcome. */
export async function startDamaged(
  arena: Arena,
  node: ServerProcess,
  before = ''
): Promise<string> {
  node.spawn()
  try {
    let outcome = 'started'
    const isReady = async () => {
      if (await recoverIfAdvised(arena, node)) outcome = 'recovered'
      return node.isReady()
    }
    await node.until('is ready', isReady, startSeconds)
    return before + outcome
  } catch {
    // LevelDB aborted the process. The next start logs advice before it opens the database.
    const isFirst = before === ''
    if (isFirst && (await node.end('SIGKILL')) === 'SIGABRT') {
      return startDamaged(arena, node, 'aborted, then ')
    }
    await replaceDatabase(arena, node)
    return `${before}refused, and started empty`
  }
}

/** Accepts the loss of a majority's disks if the node asks for that, which it must not do for a single disk. */
async function recoverIfAdvised(arena: Arena, node: ServerProcess): Promise<boolean> {
  const readiness = await send(node.url, 'GET', '/readyz?verbose').catch(() => null)
  if (!readiness?.text.includes('a majority has lost its disks')) return false
  arena.expect(arena.oracle.copiesLost > 1, `${node.id} asks for a recovery after one lost disk`)
  await new AnnealClient({ nodes: [node.url], timeoutMs: 30_000 }).recover()
  return true
}

/** Checks that the node advised moving its directory away, does so, and restarts the node empty. */
export async function replaceDatabase(arena: Arena, node: ServerProcess): Promise<void> {
  const ending = await node.end('SIGKILL')
  arena.expect(
    (ending === 1 || ending === 'SIGABRT') &&
      /move the (data )?directory away/i.test(node.lastLines()),
    `with damaged files ${node.id} ended (${ending}) and did not say what to do\n${node.lastLines()}`
  )
  renameSync(databaseOf(node), `${databaseOf(node)}.${arena.roundsDone}.${Date.now()}`)
  node.mayEnd = false
  node.spawn()
  await node.until('is ready', () => node.isReady(), startSeconds)
}
