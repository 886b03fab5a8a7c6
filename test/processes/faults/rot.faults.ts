import { rmSync } from 'node:fs'
import type { ServerProcess } from '../harness/server-process.ts'
import type { Arena } from './arena.ts'
import { BulkKeys } from './bulk-keys.ts'
import { damageFiles } from './file-damage.ts'
import { metricsOf } from './node-admin.ts'
import { replaceDatabase, startDamaged } from './refused-start.ts'
import {
  damageRows,
  databaseOf,
  type RowDamageKind,
  type SavedRows,
  saveRows
} from './row-damage.ts'
import type { Scenario } from './scenario.ts'

type Rot = RowDamageKind | 'tables with flipped bits' | 'truncated tables' | 'directory removed'

interface Case {
  readonly victims: 1 | 2
  readonly rot: Rot
  readonly signal: 'SIGTERM' | 'SIGKILL'
}

/**
 * Two nodes are damaged only after a clean stop. After a crash, the damage could take a part of the journal. They would
 * then recount their leaves and not notice the missing rows.
 */
const cases: readonly Case[] = [
  { victims: 1, rot: 'removed', signal: 'SIGKILL' },
  { victims: 2, rot: 'removed', signal: 'SIGTERM' },
  { victims: 1, rot: 'flipped', signal: 'SIGKILL' },
  { victims: 2, rot: 'flipped', signal: 'SIGTERM' },
  { victims: 1, rot: 'turned old', signal: 'SIGKILL' },
  { victims: 2, rot: 'turned old', signal: 'SIGTERM' },
  { victims: 2, rot: 'tables with flipped bits', signal: 'SIGKILL' },
  { victims: 2, rot: 'truncated tables', signal: 'SIGTERM' },
  { victims: 2, rot: 'directory removed', signal: 'SIGKILL' }
]
const keys = 300
const largeShare = 0.1
const scrubSeconds = 60
const nothingSaved: SavedRows = new Map()

/**
 * Silently corrupts rows on one or two nodes. No client reads, so the scrub must find the damage and anti-entropy must
 * repair it.
 */
export const rotScenario: Scenario = {
  name: 'rot',
  what: 'rows removed, flipped or turned old on one node or two; tables damaged; directories removed',
  rounds: cases.length,
  quickRounds: 4,
  needs: [],
  async run(arena) {
    const cluster = await arena.plan({
      set: [
        'readRepair.mode=off',
        'hints.enabled=false',
        'storage.writeBufferBytes=65536',
        'storage.rowCacheBytes=0'
      ]
    })
    await arena.begin()
    const bulk = new BulkKeys(arena.oracle, 'rot', keys)
    while (arena.roundsDone < arena.rounds) {
      const round = cases[arena.roundsDone % cases.length]
      if (round === undefined) throw new RangeError('there is a case for each round')
      await arena.quiet()
      await bulk.write(cluster.nodes, largeShare)
      await prepare(arena, round.victims)
      const first = arena.random.int(cluster.nodes.length)
      const victims = Array.from({ length: round.victims }, (_, i) =>
        cluster.node(1 + ((first + i) % cluster.nodes.length))
      )
      const done = await rot(arena, bulk, victims, round)
      await arena.judge((node) => replaceDatabase(arena, node))
      arena.roundDone(`${victims.map(({ id }) => id).join(' and ')}: ${round.rot}; ${done}`)
    }
  }
}

/**
 * Checks the cluster and pauses the clients. One disk may be damaged at any moment, so each client first sends one more
 * request. Two disks may not: they can lose a write that only they have, or outvote the third about a delete.
 */
async function prepare(arena: Arena, victims: number): Promise<void> {
  if (victims > 1) return arena.judgeAndStayQuiet()
  await arena.judge()
  await arena.quiet()
}

async function rot(
  arena: Arena,
  bulk: BulkKeys,
  victims: readonly ServerProcess[],
  { rot: what, signal }: Case
): Promise<string> {
  const saved = new Map<ServerProcess, SavedRows>()
  if (what === 'turned old') {
    await Promise.all(victims.map((victim) => victim.end('SIGTERM')))
    for (const victim of victims) saved.set(victim, await saveRows(databaseOf(victim)))
    await arena.cluster.startAll()
    await bulk.write(arena.cluster.nodes)
    await prepare(arena, victims.length)
  }
  await Promise.all(victims.map((victim) => victim.end(signal)))
  arena.oracle.copiesLost = victims.length
  const done: string[] = []
  for (const victim of victims) {
    victim.mayEnd = true
    const old = saved.get(victim) ?? nothingSaved
    done.push(await rotOne(arena, victim, what, old))
  }
  // A node that has lost its files is not ready until the other victim runs too.
  done.push(...(await Promise.all(victims.map((victim) => startDamaged(arena, victim)))))
  if (what === 'directory removed')
    arena.expect(done.includes('recovered'), 'a majority served after the loss of its disks')
  await arena.cluster.ready()
  if (isOfRows(what)) for (const victim of victims) await scrubbed(arena, victim)
  return done.join(', ')
}

async function rotOne(
  arena: Arena,
  victim: ServerProcess,
  what: Rot,
  old: SavedRows
): Promise<string> {
  const database = databaseOf(victim)
  if (isOfRows(what)) {
    const rows = await damageRows(database, what, old, arena.random)
    arena.expect(rows > 0, `no row of ${victim.id} could be damaged`)
    return `${rows} rows`
  }
  if (what === 'directory removed') {
    rmSync(victim.settings.data, { recursive: true, force: true })
    return 'all'
  }
  const kind = what === 'truncated tables' ? 'truncated' : 'bits'
  return damageFiles(database, 'table', kind, arena.random) ?? 'no tables'
}

function isOfRows(what: Rot): what is RowDamageKind {
  return what === 'removed' || what === 'flipped' || what === 'turned old'
}

/** The first round may have started earlier. After the second, `verify` must find nothing. */
async function scrubbed(arena: Arena, victim: ServerProcess): Promise<void> {
  const rounds = async () => (await metricsOf(victim)).sum('anneal_scrub_rounds_total')
  const before = await rounds()
  await victim.until(
    'scrubbed all rows twice',
    async () => (await rounds()) >= before + 2,
    scrubSeconds
  )
  const found = (await metricsOf(victim)).sum('anneal_scrub_damaged_leaves_total')
  arena.expect(found > 0, `the scrub of ${victim.id} found nothing wrong`)
}
