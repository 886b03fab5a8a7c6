import assert from 'node:assert/strict'
import { test } from 'node:test'
import { judgeLevelling } from './levelling.ts'

type Shape = (minute: number) => number

/** Judges two hours of samples of one series. */
function verdictOn(
  series: string,
  shape: Shape,
  load: Shape = () => 1,
  isDisturbed = (_: number) => false
) {
  const samples = Array.from({ length: 720 }, (_, at) => {
    const minute = (at + 1) / 6
    const figures = { [series]: shape(minute), load: load(minute) }
    return { seconds: (at + 1) * 10, isDisturbed: isDisturbed(minute), figures }
  })
  return judgeLevelling(samples).find((found) => found.series === series)?.verdict
}

const tooth = (minute: number, period: number) => (minute % period) / period

test('a figure is level after a warm-up, with teeth of any period, and with spikes', () => {
  assert.equal(
    verdictOn('n1.memory', (minute) => 150 - 100 * Math.exp(-minute / 10)),
    'level'
  )
  assert.equal(
    verdictOn('n1.descriptors', (minute) => (minute > 114 ? 400 : 40)),
    'level'
  )
  for (let period = 0.7; period < 30; period += 0.7) {
    assert.equal(
      verdictOn('n1.disk', (minute) => 10 + 10 * tooth(minute, period)),
      'level',
      `${period}`
    )
  }
})

test('a leak fails, also below large teeth and if it begins late', () => {
  assert.equal(
    verdictOn('n1.memory', (minute) => 100 + minute / 5),
    'grows'
  )
  assert.equal(
    verdictOn('n1.heap', (minute) => 40 + minute / 10 + 40 * tooth(minute, 1.3)),
    'grows'
  )
  assert.equal(
    verdictOn('n1.descriptors', (minute) => 40 + Math.floor(minute / 3.75)),
    'grows'
  )
  assert.equal(
    verdictOn('n3.tombstones', (minute) => 600 + 100 * Math.max(0, minute - 80)),
    'grows'
  )
})

test('teeth that grow above a level floor fail', () => {
  assert.equal(
    verdictOn('n1.heap', (minute) => 40 + (minute % 1 < 0.3 ? 0 : minute)),
    'grows'
  )
})

test('latency is judged by its quiet samples, and a rise on a busier machine is told apart', () => {
  const isBusy = (minute: number) => minute > 90 && minute % 10 < 7
  assert.equal(
    verdictOn('p99', (minute) => (isBusy(minute) ? 500 : 20)),
    'level'
  )
  assert.equal(
    verdictOn('p99', (minute) => 10 + minute / 2),
    'grows'
  )
  assert.equal(
    verdictOn(
      'p99',
      (minute) => 10 + minute / 2,
      (minute) => minute / 10
    ),
    'machine was busier'
  )
  assert.equal(
    verdictOn(
      'p99',
      () => 20,
      () => 1,
      (minute) => minute > 90
    ),
    'too few samples'
  )
})

test('a series without samples is not level', () => {
  assert.ok(judgeLevelling([]).every(({ verdict }) => verdict === 'too few samples'))
})
