import assert from 'node:assert/strict'
import { test } from 'node:test'
import { drawChart } from './chart.ts'

test('a bar shows the median of its measurements, in proportion to the longest bar', () => {
  const of = (store: string, values: readonly number[]) =>
    values.map((value) => ({ group: 'put', store, value }))
  const measurements = [...of('Anneal', [9000, 500, 1000]), ...of('etcd', [2000])]
  const svg = drawChart([[{ title: 'Rates', measurements }]])
  const bars = [...svg.matchAll(/width="(\d+)" height="11".*\n<text[^>]*>(.*)</g)]
  assert.deepEqual(
    bars.map(([, , text]) => text),
    ['1,000 Anneal', '2,000 etcd']
  )
  assert.equal(2 * Number(bars[0]?.[1]), Number(bars[1]?.[1]))
})
