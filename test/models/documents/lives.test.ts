/** Runs one document on three replicas, a fallback and old disks with the real code, and compares every row with the model. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { applyPatches, type Confirmation } from '../../../storage/documents/apply-patches.ts'
import { type Document, join } from '../../../storage/documents/document.ts'
import { decodeDocument } from '../../../storage/documents/document-codec.ts'
import { objectJson } from '../../../storage/documents/document-json.ts'
import { joinRow, showDocument } from '../../../storage/documents/document-versions.ts'
import { deleteKey, isRemoval, type PatchOperation } from '../../../storage/documents/patch.ts'
import { dueRound } from '../../../storage/documents/retirement.ts'
import { observationOf } from '../../../storage/documents/sight.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { DotGenerator } from '../../../storage/versions/dot-generator.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import { RecentDots } from '../../../storage/versions/recent-dots.ts'
import type { Version, Versions } from '../../../storage/versions/version.ts'
import {
  type Actor,
  counterMax,
  type Dot,
  incarnationOf
} from '../../../storage/versions/version-vector.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { type Event, type History, valueAt } from './document-model.ts'

const key = keyOf(Buffer.from('b'), Buffer.from('k'))
const paths = [['a'], ['b'], ['o', 'a'], ['o', 'b'], ['o']]

interface Row {
  readonly versions: Versions
  readonly history: History
}

const noRow: Row = { versions: [], history: new Set() }

class Replica {
  row = noRow
  localActor: Actor | null = null
  /** The result of the read before the next patch. */
  confirmation: Confirmation | null = null
  watermark: ReadonlyMap<string, number> = new Map()
  readonly dots: DotGenerator
  readonly offsetMs: number

  constructor(random: SeededRandom, offsetMs: number) {
    this.dots = new DotGenerator(random, null, new RecentDots(1))
    this.offsetMs = offsetMs
  }

  readonly isProven = ({ actor, counter }: Dot) =>
    (this.watermark.get(incarnationOf(actor)) ?? 0) >= counter

  receive({ versions, history }: Row): void {
    this.row = {
      versions: merge(this.row.versions, versions, 'siblings'),
      history: this.row.history.union(history)
    }
  }
}

type Disk = Pick<Replica, 'row' | 'watermark'>

const emptyDisk: Disk = { row: noRow, watermark: new Map() }
const increment: PatchOperation = { op: 'increment', path: ['n'], argument: '1' }

class Life {
  readonly random: SeededRandom
  readonly replicas: readonly [Replica, Replica, Replica]
  readonly fallback: Replica
  /** A replica that is cut off, and so cannot learn that its disk is empty or an old copy. */
  readonly restored: Replica
  /** Messages are lost, repeated and reordered. */
  #messages: Row[] = []
  #table: ReadonlyMap<string, number> = new Map()
  objectBytesMax = 1e9
  #nowMs = 1_000_000

  constructor(seed: number, skewMs: number) {
    const random = new SeededRandom(seed)
    const replica = () => new Replica(random, random.int(skewMs + 1))
    this.random = random
    this.replicas = [replica(), replica(), replica()]
    this.fallback = replica()
    this.restored = new Replica(random, -skewMs)
  }

  /** Reads from another replica, and from all if a round is due. Other nodes go on `meanwhile`. */
  confirm(node: Replica, meanwhile = () => {}): void {
    const held = node.row.versions
    const others = this.replicas.filter((other) => other !== node)
    node.receive(this.random.pick(others).row)
    const round = this.fallback.row === noRow ? dueRound(node.row.versions, node.isProven) : null
    for (const other of round === null ? [] : others) {
      node.receive(other.row)
      meanwhile()
    }
    node.confirmation = { held, found: node.row.versions, finalMs: 0, round }
  }

  confirmAndPatch(node: Replica, operation: PatchOperation, read: Row | null = null): void {
    this.confirm(node)
    this.patch(node, operation, read)
  }

  /** `read` is an earlier row whose context the client sends. */
  patch(node: Replica, operation: PatchOperation, read: Row | null = null): void {
    const nowMs = ++this.#nowMs + node.offsetMs
    const observed = read && observationOf(showDocument(read.versions, 0).state)
    const patches = [{ operations: [operation], ttlMs: null, defaultTtlMs: 0, observed }]
    const limits = { siblingsMax: 1000, contextEntriesMax: 36, objectBytesMax: this.objectBytesMax }
    const { versions, version, localActor } = applyPatches(
      key,
      { versions: node.row.versions, localActor: node.localActor },
      { patches, refusals: new Map() },
      node.dots,
      { ...limits, mode: 'siblings', nowMs, expiryMs: () => nowMs },
      {
        isProven: node.isProven,
        confirmation: node.confirmation,
        stateBytesMax: this.objectBytesMax / 6
      }
    )
    node.confirmation = null
    const saw = (read ?? node.row).history
    const event: Event = { ...operation, saw, timeMs: version.timeMs, writer: version.dot.actor }
    node.row = { versions, history: new Set(node.row.history).add(event) }
    node.localActor = node === this.fallback ? null : localActor
    if (node !== this.restored) this.#messages.push(node.row)
  }

  deliver(to: Replica): void {
    if (this.#messages.length > 0) to.receive(this.random.pick(this.#messages.slice(-12)))
  }

  /** Reports all writes so far, lets `meanwhile` write more, and repairs only what lacks a reported write. */
  prove(meanwhile: () => void): void {
    this.replicas[0].receive(this.fallback.row)
    this.fallback.row = noRow
    const table = new Map<string, number>()
    for (const { dots } of [...this.replicas, this.fallback, this.restored]) {
      for (const ended of dots.ended) table.set(ended, counterMax)
      table.set(dots.incarnation, dots.counter)
    }
    const reported = this.replicas.map(({ row }) => row)
    // The resurrection rule stops later copies of proven writes.
    this.#messages = []
    meanwhile()
    for (const to of this.replicas) for (const row of reported) to.receive(row)
    this.#table = table
    for (const one of this.replicas) if (this.random.chance(0.8)) one.watermark = table
  }

  /** Starts a node from the disk, once for each operation, and then lets it reach a replica. */
  patchOldDisk({ row, watermark }: Disk, operations: readonly PatchOperation[]): void {
    const { restored } = this
    Object.assign(restored, { row, watermark })
    for (const operation of operations) {
      restored.dots.renew()
      this.patch(restored, operation)
    }
    // The resurrection rule stops the proven versions of the old disk.
    const isNew = ({ dot }: Version) =>
      (this.#table.get(incarnationOf(dot.actor)) ?? 0) < dot.counter
    this.replicas[0].receive({ ...restored.row, versions: restored.row.versions.filter(isNew) })
  }

  /** Restarts the first replica and increments the counter, so that the earlier writers retire. */
  restart(times: number): void {
    for (let i = 0; i < times; i++) {
      this.replicas[0].dots.renew()
      this.confirmAndPatch(this.replicas[0], increment)
      this.prove(() => {})
    }
  }

  /** A field keeps its type here, because the model would have to predict refusals. */
  anyOperation(): PatchOperation {
    const { random } = this
    const path = random.pick(paths)
    if (random.chance(0.03)) return deleteKey
    if (path.join() === 'o' || random.chance(0.12)) return { op: 'delete', path, argument: '' }
    const ops = { a: ['increment'], b: ['add', 'add', 'remove'], 'o,b': ['set'] } as const
    const op = random.pick<PatchOperation['op']>(
      new Map(Object.entries(ops)).get(path.join()) ?? ops.a
    )
    return { op, path, argument: String(1 + random.int(4)) }
  }
}

function shown({ versions }: Row): unknown {
  return JSON.parse(objectJson(showDocument(versions, 0).state.root))
}

function checkLaws(states: readonly Document[]): void {
  const [a, b, c] = states
  if (a === undefined || b === undefined || c === undefined) return
  const json = (...some: Document[]) => objectJson(join(some).root)
  assert.equal(json(a, b), json(b, a), 'commutative')
  assert.equal(json(join([a, b]), c), json(a, join([b, c])), 'associative')
  assert.equal(json(a, a), json(a), 'idempotent')
  assert.equal(json(join([a, b]), b), json(a, b), 'absorbing')
}

function live(seed: number): number {
  const life = new Life(seed, [0, 50, 100_000][seed % 3] ?? 0)
  const { random, replicas, fallback } = life
  const disks = [emptyDisk]
  const reads = [noRow]
  const removeWithContext = (node: Replica, operation: PatchOperation) => {
    const read = random.pick(reads.filter(({ history }) => history.isSubsetOf(node.row.history)))
    try {
      life.patch(node, operation, read)
    } catch (thrown) {
      if (AnnealError.from(thrown).code !== 'precondition_failed') throw thrown
      const { kind } = decodeDocument(observationOf(showDocument(read.versions, 0).state))
      assert.notEqual(kind, 'full', 'the context of a confirmed state is never refused')
    }
  }
  const step = () => {
    const node = random.pick(replicas)
    const operation = life.anyOperation()
    if (random.chance(0.6)) life.confirm(node, () => random.chance(0.4) && step())
    if (random.chance(0.3)) life.deliver(node)
    else if (random.chance(0.2)) random.pick([node, node, fallback]).dots.renew()
    else if (random.chance(0.1) && !isRemoval(operation)) life.patch(fallback, operation)
    else if (random.chance(0.6) && isRemoval(operation)) removeWithContext(node, operation)
    else life.patch(node, operation)
  }
  for (let i = 0; i < 120; i++) {
    if (random.chance(0.25)) life.prove(step)
    else if (random.chance(0.08)) {
      life.patchOldDisk(random.pick(disks), [life.anyOperation(), life.anyOperation(), increment])
    } else step()
    if (random.chance(0.1)) disks.push({ ...random.pick([...replicas, life.restored]) })
    reads.push(random.pick([...replicas, fallback, life.restored]).row)
    for (const { row } of replicas)
      assert.deepEqual(shown(row), valueAt(row.history), `seed ${seed}, step ${i}`)
    checkLaws(replicas.map(({ row }) => showDocument(row.versions, 0).state))
  }
  return showDocument(replicas[0].row.versions, 0).state.round
}

describe('a document', () => {
  it('equals the model and obeys the laws, under lost messages, restarts, old disks, wrong clocks and retirement', () => {
    const rounds = Array.from({ length: Number(process.env['DOCUMENT_LIVES'] ?? 12) }, (_, seed) =>
      live(seed)
    )
    assert.ok(Math.max(...rounds) > 5, 'writers were retired')
  })

  it('has a row that does not grow with 1,000 restarts', () => {
    const life = new Life(1, 0)
    const sizes = Array.from({ length: 1000 }, (_, i) => {
      const node = life.replicas[i % 3] ?? life.fallback
      node.dots.renew()
      life.confirmAndPatch(node, increment)
      life.prove(() => {})
      return encodeObject(node.row.versions, 'whole').length
    })
    assert.deepEqual(shown(life.replicas[0].row), { n: 1000 })
    assert.ok(Math.max(...sizes) < 1500, `the row had ${Math.max(...sizes)} bytes`)
  })

  it('does not grow with counters that are deleted again', () => {
    const life = new Life(1, 0)
    const [node] = life.replicas
    for (let i = 0; i < 500; i++) {
      life.confirmAndPatch(node, { ...increment, path: [`n${i}`] })
      life.confirmAndPatch(node, { op: 'delete', path: [`n${i}`], argument: '' })
      life.prove(() => {})
    }
    assert.ok(encodeObject(node.row.versions, 'whole').length < 3000)
  })

  it('makes room although its deleted counters cause every patch to be refused', () => {
    const life = new Life(1, 0)
    const [node] = life.replicas
    for (let i = 0; i < 100; i++) life.confirmAndPatch(node, { ...increment, path: [`n${i}`] })
    life.confirmAndPatch(node, deleteKey)
    life.objectBytesMax = 6000
    assert.throws(() => life.confirmAndPatch(node, increment), { code: 'value_too_large' })
    for (let i = 0; i < 5; i++) {
      life.prove(() => {})
      node.watermark = new Map([[node.dots.incarnation, node.dots.counter]])
      life.confirmAndPatch(node, { op: 'add', path: ['s'], argument: '1' })
    }
    assert.deepEqual(shown(node.row), { s: [1] })
  })

  it('refuses a delete whose context had no room for a counter that has changed', () => {
    const life = new Life(1, 0)
    const [node] = life.replicas
    for (let i = 0; i < 100; i++) life.confirmAndPatch(node, { ...increment, path: [`n${i}`] })
    const read = node.row
    life.confirmAndPatch(node, { ...increment, path: ['n0'] })
    life.confirmAndPatch(node, { op: 'delete', path: ['n1'], argument: '' }, read)
    assert.throws(() => life.confirmAndPatch(node, deleteKey, read), {
      code: 'precondition_failed'
    })
  })

  it('counts each patch of an old disk once, although its clock is behind and its writers are retired', () => {
    const life = new Life(1, 100_000)
    const [node] = life.replicas
    life.restart(10)
    const disk = { ...node }
    life.restart(100)
    life.patchOldDisk(disk, [increment, increment])
    assert.deepEqual(shown(node.row), { n: 112 })
    life.restart(100)
    life.patchOldDisk(life.restored, [increment])
    assert.deepEqual(shown(node.row), { n: 213 })
  })

  it('counts nothing twice if a row reverts and then receives the current version', () => {
    const life = new Life(1, 0)
    const [node] = life.replicas
    life.restart(10)
    const reverted = node.row
    life.restart(20)
    node.receive(reverted)
    assert.deepEqual(shown(node.row), { n: 30 })
  })

  it('removes an element with a context that is many rounds old', () => {
    const life = new Life(1, 0)
    const [node] = life.replicas
    const element = (op: 'add' | 'remove', argument: string) => ({ op, path: ['s'], argument })
    for (const argument of ['1', '2']) {
      life.patch(node, element('add', argument))
      life.restart(10)
    }
    const read = node.row
    life.patch(node, element('add', '3'))
    life.restart(10)
    for (const argument of ['1', '2', '3']) life.patch(node, element('remove', argument), read)
    assert.deepEqual(shown(node.row), { n: 30, s: [3] })
  })

  it('deletes exactly the increments of contexts that are many rounds old, in any order', () => {
    const life = new Life(1, 0)
    const [node] = life.replicas
    const reads = [1, 2, 3].map(() => {
      life.restart(10)
      return node.row
    })
    life.restart(10)
    const left = [1, 0, 1, 2].map((i) => {
      life.confirmAndPatch(node, deleteKey, reads[i])
      return shown(node.row)
    })
    assert.deepEqual(left, [{ n: 20 }, { n: 20 }, { n: 20 }, { n: 10 }])
  })

  it('stays exact and bounded through 300 starts of a node that is cut off and has a clock that is behind', () => {
    const life = new Life(1, 100_000)
    const [node] = life.replicas
    for (let i = 0; i < 150; i++) {
      life.patchOldDisk(life.random.pick([node, emptyDisk]), [increment, increment])
      life.restart(1)
    }
    assert.deepEqual(shown(node.row), { n: 450 })
    assert.ok(encodeObject(node.row.versions, 'whole').length < 3000)
  })

  it('leaves the hints of a fallback as they are', () => {
    const life = new Life(1, 0)
    life.patch(life.replicas[0], increment)
    life.fallback.receive(life.replicas[0].row)
    for (let i = 0; i < 3; i++) life.patch(life.fallback, increment)
    const states = joinRow(life.fallback.row.versions, 0).stored
    assert.deepEqual(states.map(({ state }) => objectJson(state.root)).sort(), [
      '{"n":1}',
      '{"n":3}'
    ])
  })

  it('shows one of two concurrent types, and a delete removes both', () => {
    const life = new Life(1, 0)
    const [a, b] = life.replicas
    life.patch(a, increment)
    life.patch(b, { op: 'add', path: ['n'], argument: '7' })
    a.receive(b.row)
    assert.deepEqual(shown(a.row), { n: [7] })
    assert.throws(
      () => life.patch(a, increment),
      (error) => AnnealError.from(error).code === 'wrong_type'
    )
    life.patch(a, { op: 'delete', path: ['n'], argument: '' })
    life.patch(a, increment)
    assert.deepEqual(shown(a.row), { n: 1 })
  })
})
