import assert from 'node:assert/strict'
import { harmOfIllness } from '../checks/sick-node.ts'
import { type Illness, illnesses } from '../faults/illnesses.ts'
import type { Script, Stage } from './stage.ts'

const everyone = 'ABCDE'

function harmsNoClient(illness: Illness, members: number): Script {
  return {
    members,
    async play(s) {
      s.connect(everyone)
      await s.wait(10_000)
      assert.equal(await harmOfIllness(s.cluster.sim, s.host('A'), illness), null)
    }
  }
}

const slowNodesOf = (s: Stage) => [...'ABC'].flatMap((name) => [...s.node(name).health.slowNodes])

/** Appends through B for a while. Calls `check` after each command. */
async function keepAppending(s: Stage, count: number, check = () => {}): Promise<void> {
  for (let i = 0; i < count; i++) {
    await s.run('B', i % 4 === 0 ? 'put' : 'append')
    check()
  }
}

function restartsWithoutA(stallMs: number): Script {
  return {
    async play(s) {
      s.connect('ABC')
      await s.run('B', 'put')
      s.host('A').disk.stallMs = stallMs
      await keepAppending(s, 8)
      s.host('B').crash()
      void s.host('B').start()
      await s.wait(7000)
      await s.run('C', 'append')
    }
  }
}

/** Scripts for the judgement of health. In a cluster of five, two nodes forward the requests on each key. */
export const sickNodeScripts = {
  'one of three nodes has a slow link': harmsNoClient(illnesses['has a slow link'], 3),
  'one of three nodes loses packets': harmsNoClient(illnesses['loses packets'], 3),
  'a link that serves clients is sampled for lost packets, although heartbeats are rare': {
    settings: ['cluster.heartbeatMs=10000'],
    async play(s) {
      s.connect('ABC')
      await s.wait(10_000)
      const pingsMs = new Set<number | undefined>()
      for (let i = 0; i < 80; i++) {
        await s.run('A', 'put')
        await s.wait(100)
        pingsMs.add(s.node('A').peers.ifUp(s.id('B'))?.pingedAtMs)
      }
      assert.ok(pingsMs.size >= 6, `B got ${pingsMs.size} pings in eight seconds`)
    }
  },
  'one of three nodes has a disk that often stalls': harmsNoClient(
    illnesses['has a disk that often stalls'],
    3
  ),
  'one of three nodes has a slow disk': harmsNoClient(illnesses['has a slow disk'], 3),
  'one of three nodes has a hung disk': harmsNoClient(illnesses['has a hung disk'], 3),
  'one of three nodes keeps pausing': harmsNoClient(illnesses['keeps pausing'], 3),
  'one of three nodes is frozen': harmsNoClient(illnesses['is frozen'], 3),
  'one of three nodes cannot send': harmsNoClient(illnesses['cannot send'], 3),
  'one of three nodes has crashed': harmsNoClient(illnesses['has crashed'], 3),
  'one of five nodes has a slow link': harmsNoClient(illnesses['has a slow link'], 5),
  'one of five nodes has a slow disk': harmsNoClient(illnesses['has a slow disk'], 5),
  'one of five nodes has a hung disk': harmsNoClient(illnesses['has a hung disk'], 5),
  'one of five nodes keeps pausing': harmsNoClient(illnesses['keeps pausing'], 5),
  'one of five nodes is frozen': harmsNoClient(illnesses['is frozen'], 5),

  'a replica whose majority needs a hung disk does not propose': {
    replicas: 5,
    async play(s) {
      s.connect(everyone)
      s.host('E').disk.stallMs = 600_000
      await keepAppending(s, 30)
      for (const name of 'BC') s.cluster.sim.network.cut(s.id('A'), s.id(name))
      await s.wait(8000)
      await s.run('D', 'append')
    }
  },

  'the command of a frozen proposer is repeated within a second': {
    async play(s) {
      s.connect('ABC')
      await keepAppending(s, 5)
      s.host('A').pause()
      const answer = s.k.run(s.node('B'), { kind: 'append', timeoutMs: 1000 })
      assert.equal(await s.cluster.sim.settle(answer), null)
    }
  },

  'if all disks and links are slow, no node is': {
    async play(s) {
      s.connect('ABC')
      const { network } = s.cluster.sim
      for (const [from, to] of Object.entries({ A: 'B', B: 'C', C: 'A' })) {
        s.host(from).disk.stallMs = 300
        network.setLatency(s.id(from), s.id(to), { minMs: 100, maxMs: 110 })
      }
      await keepAppending(s, 12, () => assert.deepEqual(slowNodesOf(s), []))
    }
  },

  'a slow replica serves a quorum that needs it': {
    async play(s) {
      s.connect('ABC')
      s.host('A').disk.stallMs = 400
      await keepAppending(s, 8)
      assert.equal(s.node('B').health.stateOf(s.id('A')), 'slow')
      s.host('C').crash()
      await keepAppending(s, 4)
      await s.restart('B')
      await s.cluster.until('B votes', () => s.votes('B'))
      await keepAppending(s, 2)
    }
  },

  'a replica that restarts does not wait for a hung disk': restartsWithoutA(600_000),
  'a replica that restarts does not wait for a slow disk': restartsWithoutA(4000),

  'a replica that is starting delays no command, and is awaited again once it is ready': {
    async play(s) {
      s.connect('ABC')
      await s.run('A', 'put')
      const stateOfC = () => s.node('A').health.stateOf(s.id('C'))
      const appendPromptly = () => {
        s.forget('A')
        return s.cluster.sim.settle(s.k.run(s.node('A'), { kind: 'append', timeoutMs: 200 }))
      }
      s.hold((from, to, kind) =>
        to === 'C' ? kind === 'readAccepted' : from === 'C' && kind === 'askBallots'
      )
      await s.restart('C')
      await s.wait(1000)
      assert.equal(stateOfC(), 'starting')
      assert.equal(await appendPromptly(), null)
      s.release()
      await s.cluster.until('C votes', () => s.votes('C'))
      await s.wait(300)
      assert.equal(stateOfC(), 'warming')
      s.hold((_from, to, kind) => to === 'C' && kind === 'readAccepted')
      assert.notEqual(await appendPromptly(), null)
    }
  },

  'a node that has restarted gets its partitions back ten seconds after it votes': {
    async play(s) {
      s.connect('ABC')
      await s.run('B', 'put')
      const proposesA = () => s.node('A').requests.commands.proposer.proposes(s.k.partition)
      assert.equal(proposesA(), true)
      await s.restart('A')
      await s.cluster.until('A votes', () => s.votes('A'))
      await s.wait(8000)
      await s.run('B', 'append')
      assert.equal(proposesA(), false)
      await s.wait(4000)
      await s.run('B', 'append')
      assert.equal(proposesA(), true)
    }
  },

  'a slow node stays passed over while it is idle, and is forgiven ten seconds after its cure': {
    async play(s) {
      s.connect('ABC')
      s.host('A').disk.stallMs = 400
      await keepAppending(s, 8)
      const stateOfA = () => s.node('B').health.stateOf(s.id('A'))
      for (let seconds = 0; seconds < 40; seconds++) {
        await s.wait(1000)
        assert.equal(stateOfA(), 'slow')
      }
      s.host('A').disk.stallMs = 0
      await s.wait(8000)
      assert.equal(stateOfA(), 'slow')
      await s.wait(4000)
      assert.equal(stateOfA(), 'healthy')
    }
  },

  'a replica that withholds its votes for an unknown reason delays commands only once': {
    async play(s) {
      await s.run('A', 'put')
      s.hold((_from, to, kind) => to === 'C' && kind === 'readAccepted')
      s.forget('A')
      await s.run('A', 'append')
      s.forget('A')
      assert.equal(s.node('A').health.slownessOf(s.id('C'))?.symptom, 'answers')
      const answer = s.k.run(s.node('A'), { kind: 'append', timeoutMs: 200 })
      assert.equal(await s.cluster.sim.settle(answer), null, 'the append is prompt')
    }
  }
} satisfies Record<string, Script>
