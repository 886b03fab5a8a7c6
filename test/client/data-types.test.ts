import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { counter, map, set } from '../../client/index.ts'

type Value = { readonly value: Uint8Array }
type Change = typeof counter.merge

/** A change, with the earlier changes that its writer had seen. */
interface Event<Step> {
  readonly step: Step
  readonly seen: ReadonlySet<Event<Step>>
}

interface State<Step> extends Value {
  readonly events: ReadonlySet<Event<Step>>
}

const found = (siblings: readonly Value[]) => ({ kind: 'siblings', siblings }) as const
const picks = fc.array(fc.nat(), { maxLength: 3 })

/** Each step reads any earlier states, which covers stale reads, lost and repeated writes, and deleted keys. */
function histories<Step>(step: fc.Arbitrary<Step>, changeOf: (step: Step) => Change) {
  return fc
    .array(fc.tuple(step, picks), { minLength: 1, maxLength: 25, size: 'max' })
    .map((steps) => {
      const states: State<Step>[] = []
      for (const [step, numbers] of steps) {
        const read = pick(states, numbers)
        const seen = eventsOf(read)
        states.push({
          value: changeOf(step)(read).value,
          events: new Set([...seen, { step, seen }])
        })
      }
      return states
    })
}

function pick<T>(states: readonly T[], numbers: readonly number[]): T[] {
  return numbers.flatMap((number) => states.at(-1 - (number % (states.length || 1))) ?? [])
}

function eventsOf<Step>(states: readonly State<Step>[]): Set<Event<Step>> {
  return new Set(states.flatMap(({ events }) => [...events]))
}

interface Named {
  readonly name: string
  /** Null removes. */
  readonly value: number | null
}

/** The additions that no other change of the same name has seen. */
function survivors(states: readonly State<Named>[]): Named[] {
  const events = [...eventsOf(states)]
  const isReplaced = (event: Event<Named>) =>
    events.some(({ step, seen }) => step.name === event.step.name && seen.has(event))
  return events
    .filter((event) => event.step.value !== null && !isReplaced(event))
    .map(({ step }) => step)
}

const named = fc.record({
  name: fc.constantFrom('a', '', '__proto__'),
  value: fc.option(fc.nat(), { freq: 3 })
})
const counters = histories(fc.integer(), counter.add)
const sets = histories(named, ({ name, value }) =>
  value === null ? set.remove(name) : set.add(name)
)
const maps = histories(named, ({ name, value }) =>
  value === null ? map.remove(name) : map.set({ [name]: value })
)

const types: [string, Change, fc.Arbitrary<Value[]>][] = [
  ['counter', counter.merge, counters],
  ['set', set.merge, sets],
  ['map', map.merge, maps]
]

for (const [name, merge, states] of types) {
  test(`merging a ${name} is commutative, associative and idempotent`, () => {
    const laws = fc.property(states, picks, picks, picks, (all, ...three) => {
      const [a = merge([]), b = a, c = a] = three.map((numbers) => merge(pick(all, numbers)))
      assert.deepEqual(merge([a, b]), merge([b, a]))
      assert.deepEqual(merge([merge([a, b]), c]), merge([a, merge([b, c])]))
      assert.deepEqual(merge([a, a]), a)
    })
    fc.assert(laws)
  })
}

test('a counter counts each addition that it has seen once', () => {
  const property = fc.property(counters, picks, (all, numbers) => {
    for (const read of [all, pick(all, numbers)]) {
      const sum = [...eventsOf(read)].reduce((total, { step }) => total + step, 0)
      assert.equal(counter.read(found(read)), sum)
    }
  })
  fc.assert(property)
})

test('a set has the elements whose addition no removal has seen', () => {
  const property = fc.property(sets, picks, (all, numbers) => {
    for (const read of [all, pick(all, numbers)]) {
      assert.deepEqual(set.read(found(read)), new Set(survivors(read).map(({ name }) => name)))
    }
  })
  fc.assert(property)
})

test('each field of a map has one of its latest values, whatever the order of the siblings', () => {
  const property = fc.property(maps, (all) => {
    const fields = map.read(found(all))
    const latest = survivors(all)
    assert.deepEqual(new Set(fields.keys()), new Set(latest.map(({ name }) => name)))
    for (const [name, value] of fields)
      assert.ok(latest.some((step) => step.name === name && step.value === value))
    assert.deepEqual(map.read(found(all.toReversed())), fields)
  })
  fc.assert(property)
})

test('the later of two concurrent values of a field wins', (t) => {
  t.mock.timers.enable({ apis: ['Date'] })
  const writes = ['first', 'second', 'third'].map((text) => {
    t.mock.timers.tick(1)
    return map.set({ text })([])
  })
  assert.equal(map.read(found(writes)).get('text'), 'third')
})

test('changes by one process do not make a value grow', () => {
  for (const changes of [
    [counter.add(1)],
    [set.add('a', 'b'), set.remove('a')],
    [map.set({ a: 1 })]
  ]) {
    let values: Value[] = []
    for (let i = 0; i < 200; i++) for (const change of changes) values = [change(values)]
    assert.ok((values[0]?.value.length ?? 0) < 100)
  }
})

test('another kind of value is refused, and so are wrong arguments', () => {
  const forged = '{"type":"anneal-counter-1","actors":[["a",1,[[2,1]]]]}'
  const others = ['', '5', 'null', forged].map((text) => ({ value: Buffer.from(text) }))
  for (const other of [...others, set.add('a')([])]) {
    assert.throws(() => counter.add(1)([other]), { code: 'wrong_type' })
  }
  const refused = { code: 'bad_parameter' }
  assert.throws(() => counter.add(0.5), refused)
  assert.throws(() => counter.add(1)([counter.add(Number.MAX_SAFE_INTEGER)([])]), refused)
  assert.throws(() => Reflect.apply(set.add, set, [['a']]), refused)
  assert.throws(() => Reflect.apply(map.set, map, ['a', 1]), refused)
})
