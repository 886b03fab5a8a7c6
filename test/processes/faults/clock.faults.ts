import { renameSync, writeFileSync } from 'node:fs'
import type { Arena } from './arena.ts'
import { libfaketimePath } from './prerequisites.ts'
import type { Scenario } from './scenario.ts'

/** The offsets in order: ahead, far ahead, correct, behind, far behind. */
const offsets = ['+30s', '+2h', '+400d', '+0', '-30s', '-2h', '-400d', '+0', '+1d', '-1d']
const lastsMs = 2500
const sawtoothSteps = 12
const victimNumber = 1
const lwwShare = 0.4
const types = ['siblings', 'lww', 'consistent']
/** Enough keys that each node proposes for some. */
const timedKeys = 18

/** The wall clock of one node is set back and forth while it serves. Values must expire by the true time all the same. */
export const clockScenario: Scenario = {
  name: 'clock',
  what: 'the clock of one node set back and forth, by up to 400 days',
  rounds: offsets.length + 1,
  quickRounds: 4,
  needs: ['faketime'],
  async run(arena) {
    const offsetFile = `${arena.directory}/offset`
    setClock(offsetFile, '+0')
    await arena.plan({
      launcherOf: (node) => (node === victimNumber ? fakeTime(offsetFile) : [])
    })
    await arena.begin(lwwShare)
    for (const type of types) await send(arena, 2, `/buckets/timed-${type}`, { type })
    await expectOfAll(arena, 'session', '?ttl=3600', 'ok')
    while (arena.roundsDone < arena.rounds) {
      const offset = offsets[arena.roundsDone]
      if (offset === undefined) await sawtooth(arena, offsetFile)
      else await moveClock(arena, offsetFile, offset)
      await checkExpiry(arena)
      await arena.judge()
      arena.roundDone(`the clock of n${victimNumber} ${offset ?? 'back and forth quickly'}`)
    }
  }
}

async function moveClock(arena: Arena, offsetFile: string, offset: string): Promise<void> {
  setClock(offsetFile, offset)
  await arena.pass(lastsMs)
  await checkClock(arena, offset)
}

async function sawtooth(arena: Arena, offsetFile: string): Promise<void> {
  for (let step = 0; step < sawtoothSteps; step++) {
    setClock(offsetFile, arena.random.pick(offsets))
    await arena.pass(100, 400)
  }
}

async function checkExpiry(arena: Arena): Promise<void> {
  const lease = `lease-${arena.roundsDone}`
  await expectOfAll(arena, lease, '?ttl=1', 'ok')
  await arena.pass(1500)
  await expectOfAll(arena, lease, null, 404)
  await expectOfAll(arena, 'session', null, 'ok')
}

/** Puts keys of all types through all nodes, or gets them through other nodes if `putQuery` is null. */
async function expectOfAll(
  arena: Arena,
  prefix: string,
  putQuery: string | null,
  expected: 'ok' | number
): Promise<void> {
  for (const type of types) {
    for (let i = 0; i < timedKeys; i++) {
      const path = `/kv/timed-${type}/${prefix}-${i}${putQuery ?? ''}`
      const status = await (putQuery === null
        ? send(arena, 1 + ((i + 1) % 3), path)
        : send(arena, 1 + (i % 3), path, {}))
      arena.expect(
        status === expected,
        `${path} was answered with ${status} instead of ${expected}`
      )
    }
  }
}

async function send(arena: Arena, node: number, path: string, json?: object) {
  const put = {
    method: 'PUT',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(json)
  }
  const answer = await fetch(`${arena.cluster.node(node).url}${path}`, json && put)
  await answer.body?.cancel()
  return answer.ok ? 'ok' : answer.status
}

/** Proves that libfaketime was loaded. */
async function checkClock(arena: Arena, offset: string): Promise<void> {
  const [, sign, digits, unit] = /^([+-])(\d+)([shd]?)$/.exec(offset) ?? []
  const seconds = Number(`${sign}${digits}`) * (unit === 'd' ? 86_400 : unit === 'h' ? 3600 : 1)
  const answer = await fetch(`${arena.cluster.node(victimNumber).url}/livez`)
  await answer.body?.cancel()
  const shownSeconds = (Date.parse(answer.headers.get('date') ?? '') - Date.now()) / 1000
  arena.expect(
    Math.abs(shownSeconds - seconds) < 10,
    `the clock of n${victimNumber} was to be off by ${seconds} s, and is off by ${shownSeconds} s`
  )
}

/** Atomically, so that the node never reads half a file. */
function setClock(offsetFile: string, offset: string): void {
  writeFileSync(`${offsetFile}.new`, `${offset}\n`)
  renameSync(`${offsetFile}.new`, offsetFile)
}

/** Fake only the wall clock. Timers need the monotonic one. */
function fakeTime(offsetFile: string): readonly string[] {
  const settings = [
    `LD_PRELOAD=${libfaketimePath()}`,
    `FAKETIME_TIMESTAMP_FILE=${offsetFile}`,
    'FAKETIME_NO_CACHE=1',
    'FAKETIME_DONT_FAKE_MONOTONIC=1'
  ]
  return ['env', ...settings]
}
