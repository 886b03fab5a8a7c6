import { join } from 'node:path'
import type { ServerProcess } from '../harness/server-process.ts'
import type { Arena } from './arena.ts'
import { PowerSwitch } from './power-switch.ts'
import type { Scenario } from './scenario.ts'

const oneVictim = 0.4
const noticesItself = 0.4
const noticeSeconds = 30
const nodes = 3

/** Cuts the power of one node or of all nodes at once. */
export const powerScenario: Scenario = {
  name: 'power',
  what: 'loss of power, at one node or at all: what was not synced is gone',
  rounds: 8,
  quickRounds: 3,
  needs: ['namespaces', 'ext4', 'python3'],
  async run(arena) {
    const disks = await begin(arena)
    while (arena.roundsDone < arena.rounds) {
      const all = [...disks.keys()]
      const victims = arena.random.chance(oneVictim) ? [arena.random.pick(all)] : all
      await arena.pass(500, 2500)
      const waits = arena.random.chance(noticesItself)
      await cutPower(arena, disks, victims, waits)
      await arena.judge()
      const how = waits ? 'which stopped by themselves' : 'killed'
      arena.roundDone(`${victims.map(({ id }) => id).join(', ')} without power, ${how}`)
    }
    const hasLost = disks.values().some((disk) => disk.hasLostUnsynced)
    arena.expect(hasLost, 'no power cut has lost an unsynced file, so the scenario proves nothing')
  }
}

async function begin(arena: Arena): Promise<ReadonlyMap<ServerProcess, PowerSwitch>> {
  const set = ['storage.writeBufferBytes=65536']
  const cluster = await arena.plan({ nodes, set })
  const disks = new Map<ServerProcess, PowerSwitch>()
  for (const node of cluster.nodes) {
    const image = join(arena.directory, `${node.id}.ext4`)
    const disk = await PowerSwitch.create(image, join(cluster.directory, node.id))
    arena.undo(() => disk.remove())
    disks.set(node, disk)
  }
  await arena.begin()
  return disks
}

/**
 * The processes are killed, or meet a failing disk and must stop. They are paused during the cut, because ext4 would
 * report a concurrent fdatasync as successful.
 */
async function cutPower(
  arena: Arena,
  disks: ReadonlyMap<ServerProcess, PowerSwitch>,
  victims: readonly ServerProcess[],
  waits: boolean
): Promise<void> {
  for (const victim of victims) victim.mayEnd = true
  await Promise.all(victims.map((victim) => victim.freeze()))
  await Promise.all(victims.map((victim) => disks.get(victim)?.off()))
  await Promise.all(
    victims.map((victim) => (waits ? noticed(arena, victim) : victim.end('SIGKILL')))
  )
  for (const victim of victims) await disks.get(victim)?.recover()
}

async function noticed(arena: Arena, victim: ServerProcess): Promise<void> {
  victim.signal('SIGCONT')
  const watchdog = setTimeout(() => victim.signal('SIGKILL'), noticeSeconds * 1000)
  const ending = await victim.ended
  clearTimeout(watchdog)
  arena.expect(
    ending === 1,
    `with a disk that fails ${victim.id} ended with ${ending}, not with 1\n${victim.lastLines()}`
  )
}
