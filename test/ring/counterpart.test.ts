import assert from 'node:assert/strict'
import { test } from 'node:test'
import { counterpart } from '../../ring/counterpart.ts'

const region = ['b3', 'b1', 'b2']
const all = () => true
const allBut = (other: string) => (id: string) => id !== other
const choices = (isUp: (id: string) => boolean, isPreferred?: (id: string) => boolean) =>
  [0, 1, 2, 3].map((salt) => counterpart(region, salt, isUp, isPreferred))

test('the nodes of a region take turns by salt, in the order of their ids', () => {
  assert.deepEqual(choices(all), ['b1', 'b2', 'b3', 'b1'])
})

test('the next node replaces one that is down or not preferred, and no other turn moves', () => {
  assert.deepEqual(choices(allBut('b2')), ['b1', 'b3', 'b3', 'b1'])
  assert.deepEqual(choices(all, allBut('b3')), ['b1', 'b2', 'b1', 'b1'])
})

test('a region has a counterpart as long as one of its nodes is up', () => {
  const isUp = (id: string) => id === 'b2'
  assert.deepEqual(choices(isUp, allBut('b2')), ['b2', 'b2', 'b2', 'b2'])
  assert.equal(counterpart(['b1'], 1, isUp), undefined)
  assert.equal(counterpart([], 1, all), undefined)
})
