import { randomBytes, randomInt } from 'node:crypto'
import { keyName } from '../../../cli/bench/keys.ts'
import { AnnealClient } from '../../../client/index.ts'
import { assert } from '../../../core/assert.ts'
import { expectAnswer, measureClosedLoop } from '../compare/closed-loop.ts'
import type { GoPlan } from '../compare/go-generator.ts'
import type { RunReport } from '../measure-run.ts'
import { ownKey } from './own-key.ts'

/** Runs a turn through the TypeScript client. `python-driver.py` has the same operations. */
export async function measureClient(
  plan: GoPlan,
  pids: readonly number[],
  signal: AbortSignal
): Promise<RunReport> {
  const client = new AnnealClient({ nodes: plan.addresses.map((address) => `http://${address}`) })
  const operate = operationsOf(client, plan)[plan.operation]
  assert(operate !== undefined, 'the client has the operation of each of its rows')
  return measureClosedLoop(plan, pids, signal, (lane) => operate(ownKey(plan, lane)))
}

function operationsOf(
  client: AnnealClient,
  plan: GoPlan
): Record<string, (key: string) => Promise<unknown>> {
  const { bucket = '', valueBytes, keysPerBatch: limit } = plan
  const handle = client.consistentBucket<string>(bucket)
  const value = () => randomBytes(valueBytes)
  const range = () => ({ start: keyName(randomInt(plan.keys - limit + 1)), limit })
  const someKeys = () => {
    const keys = new Set<string>()
    while (keys.size < limit) keys.add(keyName(randomInt(plan.keys)))
    return [...keys]
  }
  const get = async (key: string) => {
    const found = await client.get(bucket, key)
    expectAnswer(found.kind === 'value' && found.value.length === valueBytes)
    return found
  }
  return {
    get,
    put: (key) => client.put(bucket, key, value()),
    update: async (key) => client.put(bucket, key, value(), { context: (await get(key)).context }),
    async 'put-delete'(key) {
      await client.put(bucket, key, value())
      await client.delete(bucket, key)
    },
    async 'batch-put'() {
      const results = await client.batch(
        someKeys().map((key) => ({ op: 'put', bucket, key, value: value() }))
      )
      expectAnswer(results.every(({ status }) => status < 300))
    },
    async 'batch-get'() {
      const results = await client.batch(someKeys().map((key) => ({ op: 'get', bucket, key })))
      expectAnswer(results.every((result) => result.value?.length === valueBytes))
    },
    async list() {
      let count = 0
      for await (const _ of client.keys(bucket, range())) count++
      expectAnswer(count === limit)
    },
    async range() {
      let count = 0
      for await (const { siblings } of client.items(bucket, range())) {
        if (siblings[0].value.length === valueBytes) count++
      }
      expectAnswer(count === limit)
    },
    async watch() {
      const keys = new Set<string>()
      for await (const event of client.watch(bucket, {
        values: true,
        signal: AbortSignal.timeout(120_000)
      })) {
        if (event.type === 'synced') break
        keys.add(event.key)
      }
      expectAnswer(keys.size === limit)
    },
    async atomic(key) {
      const text = value().toString('base64').slice(0, valueBytes)
      expectAnswer((await handle.atomic().put(`a-${key}`, text).put(`b-${key}`, text).commit()).ok)
    },
    patch: (key) => client.patch(bucket, key, [{ op: 'increment', path: '/count' }])
  }
}
