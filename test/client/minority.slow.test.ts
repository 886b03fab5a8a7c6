/** Starts new clients on the last node of three, where plain HTTP works with `r=1` and `w=1`. */
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { runScript, skip } from './run-python.ts'

const [r, w] = [1, 1]
let cluster: ClusterProcess
const connect = () => new AnnealClient({ nodes: cluster.urls })

before(async () => {
  cluster = await ClusterProcess.start()
  for (const type of ['lww', 'crdt', 'siblings'] as const) await connect().setBucket(type, { type })
  const last = new AnnealClient({ nodes: [cluster.node(3).url], ringAware: false })
  const hasTypes = async () =>
    (await last.bucket('lww')).type === 'lww' && (await last.bucket('crdt')).type === 'crdt'
  await cluster.node(3).until('knows the types', hasTypes)
  await cluster.node(1).end('SIGKILL')
  await cluster.node(2).end('SIGKILL')
  await cluster.settled()
})

after(() => cluster?.stop())

test('TypeScript: every method of a handle works without a majority', async () => {
  const lww = () => connect().lwwBucket<number[]>('lww')
  const crdt = () => connect().crdtBucket<{ n: number[] }>('crdt')
  const resolve = (lists: readonly number[][]) => [...new Set(lists.flat())]
  const siblings = () => connect().siblingsBucket<number[]>('siblings', { resolve })
  await assert.rejects(lww().get('k'), { code: 'quorum_unavailable' })
  await assert.rejects(connect().lwwBucket('untyped').ready(), { code: 'quorum_unavailable' })

  await lww().put('k', [1], { w })
  await crdt().patch('k', [{ op: 'add', path: '/n', value: 1 }], { w })
  await crdt().patch('k', [{ op: 'add', path: '/n', value: 2 }], { w })
  await crdt().patch('k', [{ op: 'remove', path: '/n', value: 1 }], { w })
  await siblings().put('k', [0], { w })
  await siblings().put('k', [1], { w, replacing: await siblings().get('k', { r }) })
  await siblings().put('k', [2], { w })
  await siblings().update('k', (list = []) => [...list, 3], { r, w })

  for (const [handle, value] of [
    [lww, [1]],
    [crdt, { n: [2] }],
    [siblings, [1, 2, 3]]
  ] as const) {
    await handle().ready()
    const entry = await handle().get('k', { r })
    assert.deepEqual(entry?.value, value)
    assert.deepEqual(await handle().getMany(['k', 'missing'], { r }), [entry, null])
    assert.deepEqual((await handle().list({ r }).next()).value?.value, value)
    await handle().delete('k', { r, w })
    assert.equal(await handle().get('k', { r }), null)
  }
})

test('TypeScript: a write with a condition works without a majority', async () => {
  const { etag } = await connect().put('plain', 'k', 'a', { w })
  await connect().put('plain', 'k', 'b', { ifMatch: etag, r, w })
  const ops = [{ op: 'increment', path: '/n' }] as const
  await connect().patch('crdt', 'other', ops, { w })
  await connect().delete('crdt', 'other', { r, w })
})

test('Python: the handles and the conditions work without a majority', { skip }, () => {
  runScript('minority.py', ...cluster.urls)
})
