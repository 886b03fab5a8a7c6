import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ascending } from '../../../../core/order.ts'
import { SortedList } from '../../../../server/redis/commands/sorted-list.ts'
import { SeededRandom } from '../../../simulator/world/seeded-random.ts'

test('a sorted list agrees with a sorted array while it grows, empties and grows again', () => {
  const random = new SeededRandom(1)
  const below = (end: number) => Math.floor(random.fraction() * end)
  const array = Array.from({ length: 600 }, () => random.fraction()).sort(ascending)
  const list = new SortedList(array.toReversed(), ascending)
  for (const size of [2500, 0, 600]) {
    while (array.length !== size) {
      if (array.length < size) {
        const item = random.fraction()
        list.add(item)
        array.splice(array.findLastIndex((other) => other < item) + 1, 0, item)
      } else list.delete(array.splice(below(array.length), 1)[0] ?? NaN)
      const [from, to, bound] = [
        below(array.length + 9),
        below(array.length + 9),
        random.fraction()
      ]
      assert.deepEqual(list.slice(from, to), array.slice(from, to))
      assert.equal(
        list.rankOfFirst((item) => item > bound),
        array.filter((item) => item <= bound).length
      )
    }
  }
})
