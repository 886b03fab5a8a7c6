import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import type { Quorum } from '../../../../ring/quorum.ts'
import {
  type Question,
  QuorumRead,
  type ReadAnswer,
  type ReadSetup
} from '../../../../server/quorum/read/quorum-read.ts'
import { hashObject } from '../../../../storage/versions/version.ts'
import { lawRuns } from '../../../core/law-runs.ts'
import { keyOf, memoryDatabase, openStore, put, writeOf } from '../../../storage/open-store.ts'

const replicas = ['a', 'b', 'c']
const quorumOf = (needed: number): Quorum => [{ replicas, needed }]
const nothing = { kind: 'versions', versions: [], objectHash: hashObject([]) } as const
const { store } = await openStore(await memoryDatabase())
const { versions } = put(store, keyOf('k'), writeOf('new')).result
const newest = { kind: 'versions', versions, objectHash: hashObject(versions) } as const

/** Plays the nodes of one read. The fallback of a replica that is down has its name in capitals. */
class Nodes {
  readonly read: QuorumRead
  readonly open: Question[] = []

  constructor(setup: Partial<ReadSetup> & { readonly down?: string } = {}) {
    this.read = new QuorumRead({
      replicas,
      quorum: quorumOf(2),
      mode: 'siblings',
      hintHolders: new Map(),
      countsDamaged: false,
      isRunning: (id) => !setup.down?.includes(id),
      takeFallback: (replica) => (setup.down?.includes(replica) ? replica.toUpperCase() : null),
      ...setup
    })
  }

  start(breadth: 'quorum' | 'all' = 'quorum'): string {
    this.read.start(breadth)
    return this.newlyAsked()
  }

  /** Answers the oldest question to a node, and returns the nodes that the read asks next. */
  answer(node: string, answer: ReadAnswer): string {
    const at = this.open.findIndex((question) => question.node === node)
    const [question = assert.fail(`${node} was not asked`)] = at < 0 ? [] : this.open.splice(at, 1)
    this.read.receive(question, answer)
    return this.newlyAsked()
  }

  newlyAsked(): string {
    let nodes = ''
    for (let next = this.read.nextQuestion(); next; next = this.read.nextQuestion()) {
      this.open.push(next)
      nodes += next.node
    }
    return nodes
  }

  get state(): string {
    return this.read.state.kind
  }
}

describe('a read', () => {
  it('asks just enough replicas, and answers with their merge', () => {
    const nodes = new Nodes()
    assert.equal(nodes.start(), 'ab')
    nodes.answer('a', nothing)
    assert.equal(nodes.state, 'waiting')
    assert.equal(nodes.answer('b', newest), '')
    assert.deepEqual(nodes.read.state, {
      kind: 'answered',
      asked: 2,
      answered: 2,
      hinted: 0,
      isSloppy: false,
      isMinority: false,
      versions
    })
    assert.deepEqual(nodes.read.stale(versions), ['a'])
  })

  it('asks the next replica if one fails or is slow', () => {
    const failing = new Nodes()
    failing.start()
    assert.equal(failing.answer('b', { kind: 'not_ready' }), 'c')
    const slow = new Nodes()
    slow.start()
    assert.ok(slow.read.speculate())
    assert.equal(slow.newlyAsked(), 'c')
    assert.equal(slow.read.speculate(), false)
  })

  it('fails at its deadline, and asks no further replica', () => {
    const nodes = new Nodes()
    nodes.start()
    nodes.answer('a', newest)
    nodes.read.expire()
    assert.deepEqual(
      [nodes.state, nodes.read.hasTimedOut, nodes.newlyAsked()],
      ['failed', true, '']
    )
  })

  it('waits for a third replica if one has lost data, but only until its deadline', () => {
    const nodes = new Nodes()
    nodes.start()
    nodes.answer('a', { ...nothing, mayLackWrites: true })
    assert.equal(nodes.answer('b', nothing), 'c')
    nodes.read.expire()
    assert.equal(nodes.state, 'answered')
  })

  it('reports how many replicas could have answered if it fails early', () => {
    const nodes = new Nodes({ quorum: quorumOf(3) })
    nodes.start()
    nodes.answer('b', { kind: 'not_ready' })
    assert.deepEqual([nodes.state, nodes.read.hasTimedOut], ['failed', false])
    assert.deepEqual(nodes.read.shortfallAtBest, { needed: 3, answered: 2, asked: 3 })
  })

  it('always ends, and answers only with a quorum, whatever the nodes do', async () => {
    const failures = (['unreachable', 'timeout', 'failed', 'damaged'] as const).map((kind) => ({
      kind
    }))
    const answers = fc.constantFrom<ReadAnswer>(nothing, newest, nothing, newest, ...failures)
    const steps = fc.iterator(fc.tuple(fc.nat(), answers, fc.constantFrom('answer', 'slow')), {
      minLength: Infinity
    })
    const holders = fc.subarray<[string, string[]]>([
      ['a', ['x']],
      ['b', ['x', 'c']],
      ['c', ['y']]
    ])
    const needs = fc.integer({ min: 1, max: 3 })
    const law = fc.property(
      needs,
      fc.subarray(replicas),
      holders,
      steps,
      (needed, down, held, next) => {
        const nodes = new Nodes({
          quorum: quorumOf(needed),
          down: down.join(),
          hintHolders: new Map(held)
        })
        const counted = new Set<string>()
        nodes.start()
        for (const [choice, answer, event] of next) {
          const question = nodes.open[choice % nodes.open.length]
          if (nodes.state !== 'waiting') break
          assert.ok(question, 'a read that waits has an open question')
          if (event === 'slow' && question.purpose === 'holder') nodes.read.bypass(question.node)
          else if (event === 'slow') nodes.read.speculate()
          else {
            nodes.open.splice(nodes.open.indexOf(question), 1)
            if (question.purpose === 'quorum' && answer.kind === 'versions')
              counted.add(question.replica)
            nodes.read.receive(question, answer)
          }
          nodes.newlyAsked()
        }
        if (nodes.state === 'answered') assert.ok(counted.size >= needed)
      }
    )
    await fc.assert(law, lawRuns(2000))
  })
})

describe('a read of a replica that has missed writes', () => {
  const hinted = () => new Nodes({ hintHolders: new Map([['b', ['x']]]) })

  it('asks the holder of the hints first, and returns them', () => {
    const nodes = hinted()
    assert.equal(nodes.start(), 'ax')
    nodes.answer('a', nothing)
    assert.equal(nodes.answer('x', newest), 'b')
    nodes.answer('b', nothing)
    assert.deepEqual(nodes.read.state, {
      kind: 'answered',
      asked: 2,
      answered: 2,
      hinted: 0,
      isSloppy: false,
      isMinority: false,
      versions
    })
  })

  it('asks all replicas in place of a late holder, and then the replica again', () => {
    const nodes = hinted()
    nodes.start()
    nodes.answer('a', nothing)
    assert.ok(nodes.read.bypass('x'))
    assert.equal(nodes.newlyAsked(), 'abc')
    for (const node of 'ab') assert.equal(nodes.answer(node, nothing), '')
    assert.equal(nodes.answer('c', newest), 'b')
    nodes.answer('b', nothing)
    assert.deepEqual(nodes.read.state, {
      kind: 'answered',
      asked: 2,
      answered: 2,
      hinted: 0,
      isSloppy: false,
      isMinority: false,
      versions
    })
  })

  it('does not count the replica if neither the holder nor all others answer', () => {
    const nodes = hinted()
    nodes.start()
    nodes.answer('a', nothing)
    assert.equal(nodes.answer('x', { kind: 'failed' }), 'abc')
    for (const node of 'ab') nodes.answer(node, nothing)
    assert.equal(nodes.answer('c', { kind: 'unreachable' }), 'c')
    nodes.answer('c', { kind: 'unreachable' })
    assert.equal(nodes.state, 'failed')
  })
})

describe('a read with fallbacks', () => {
  it('counts their answers and does not repair the replicas they replace', () => {
    const nodes = new Nodes({ down: 'b' })
    assert.equal(nodes.start('all'), 'aBc')
    nodes.answer('a', newest)
    nodes.answer('B', nothing)
    nodes.answer('c', nothing)
    const { answered, hinted } = nodes.read
    assert.deepEqual([nodes.state, answered, hinted], ['answered', 3, 1])
    assert.deepEqual(nodes.read.stale(nodes.read.merged()), ['c'])
  })

  it('does not let one overtake a replica, which may have an older write', () => {
    for (const last of [nothing, { kind: 'unreachable' } as const]) {
      const nodes = new Nodes({ down: 'b' })
      nodes.start('all')
      nodes.answer('a', nothing)
      nodes.answer('B', nothing)
      assert.equal(nodes.state, 'waiting')
      nodes.answer('c', last)
      assert.equal(nodes.state, 'answered')
    }
  })

  it('asks one for an unreachable replica only when no other replica is left', () => {
    const nodes = new Nodes({ takeFallback: (replica) => replica.toUpperCase() })
    nodes.start()
    assert.equal(nodes.answer('b', { kind: 'unreachable' }), 'c')
    assert.equal(nodes.answer('c', { kind: 'unreachable' }), 'C')
  })

  it('asks the replicas of every layout before it counts one', () => {
    const quorum = [...quorumOf(2), { replicas: ['a', 'd', 'b'], needed: 2 }]
    const nodes = new Nodes({ replicas: ['a', 'd', 'b', 'c', 'z'], quorum, down: 'b' })
    assert.equal(nodes.start(), 'aB')
    nodes.answer('a', nothing)
    assert.equal(nodes.answer('B', nothing), 'dc')
  })

  it('reports not found only if a replica answered', () => {
    const unheard = new Nodes({ down: 'abc' })
    unheard.start()
    unheard.answer('A', nothing)
    assert.equal(unheard.answer('B', nothing), 'C')
    unheard.answer('C', nothing)
    assert.deepEqual([unheard.state, unheard.read.hasTimedOut], ['failed', false])
    const heard = new Nodes({ down: 'bc' })
    heard.start()
    for (const node of 'aBC') heard.answer(node, nothing)
    assert.equal(heard.state, 'answered')
  })

  it('clears a damaged row only after every replica has answered', () => {
    for (const last of 'Cc') {
      const nodes = new Nodes({ down: last === 'C' ? 'c' : '' })
      nodes.start('all')
      nodes.answer('a', { kind: 'damaged' })
      nodes.answer('b', nothing)
      nodes.answer(last, nothing)
      assert.deepEqual(nodes.read.stale([]), last === 'C' ? [] : ['a'])
    }
  })
})
