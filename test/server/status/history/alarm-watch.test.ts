import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from '../../membership/operated-cluster.ts'
import { describeFrom, wait } from '../watched-cluster.ts'

async function started(): Promise<OperatedCluster> {
  const cluster = await OperatedCluster.start({ keys: 1 })
  await wait(cluster, 6000)
  return cluster
}

async function alarmsOn(cluster: OperatedCluster, id: string): Promise<string[]> {
  const { history } = (await describeFrom(cluster, id)).overview
  return history
    .filter(({ kind }) => kind === 'alarm')
    .map(({ outcome, subject, detail }) => `${outcome} ${subject}${detail && ` (${detail})`}`)
    .sort()
}

test('a node that was cut off records that, and no outage of the others', async () => {
  const cluster = await started()
  for (const id of ['n1', 'n2']) cluster.sim.network.cut(id, 'n3')
  await wait(cluster, 20_000)
  cluster.sim.network.healAll()
  await wait(cluster, 20_000)
  assert.deepEqual(await alarmsOn(cluster, 'n1'), [
    'resolved n3 cannot reach n1 and n2. No key can be read or written through n3',
    'resolved n3 is down (as seen by n1)'
  ])
})

test('a node that was frozen records nothing about the others', async () => {
  const cluster = await started()
  cluster.host('n3').pause()
  await wait(cluster, 30_000)
  cluster.host('n3').resume()
  await wait(cluster, 20_000)
  assert.deepEqual(await alarmsOn(cluster, 'n1'), ['resolved n3 is down (as seen by n1)'])
})

test('a node that starts alone records only what it cannot reach', async () => {
  const cluster = await started()
  await cluster.kill('n3')
  for (const id of ['n1', 'n2']) cluster.sim.network.cut(id, 'n3')
  await cluster.sim.settle(cluster.host('n3').start())
  await wait(cluster, 20_000)
  assert.deepEqual(
    (await alarmsOn(cluster, 'n3')).filter((line) => !line.includes('n3 is down')),
    ['raised n3 cannot reach n1 and n2. No key can be read or written through n3']
  )
})

test('a real outage is recorded, and does not end the outage that came before it', async () => {
  const cluster = await started()
  await cluster.kill('n3')
  await wait(cluster, 5000)
  await cluster.kill('n2')
  await wait(cluster, 5000)
  assert.deepEqual(await alarmsOn(cluster, 'n1'), [
    'raised n1 cannot reach n2 and n3. No key can be read or written through n1',
    'raised n3 is down (as seen by n1)'
  ])
})

test('a node that is cut off does not resolve the alarms of the others', async () => {
  const cluster = await started()
  cluster.host('n2').disk.stallMs = 3000
  await cluster.put('n1')
  await wait(cluster, 8000)
  for (const id of ['n1', 'n2']) cluster.sim.network.cut(id, 'n3')
  await wait(cluster, 20_000)
  const slow = (await alarmsOn(cluster, 'n3')).filter((line) => line.includes('n2 is slow (its'))
  assert.match(slow.join('\n'), /^raised [^\n]*$/)
})

test('each end of a cut link is named as the source of its alarm, and they do not argue', async () => {
  const cluster = await started()
  cluster.sim.network.cut('n1', 'n2')
  await wait(cluster, 20_000)
  const alarms = await alarmsOn(cluster, 'n3')
  assert.deepEqual(
    alarms.filter((line) => line.startsWith('raised')),
    ['raised n1 is down (as seen by n2)', 'raised n2 is down (as seen by n1)']
  )
  await wait(cluster, 30_000)
  assert.deepEqual(await alarmsOn(cluster, 'n3'), alarms)
})

test('the alarms that release 0.5.0 has recorded say whose view they are', async () => {
  const cluster = await started()
  for (const [subject, detail] of [
    ['n1 and n2 are down. No key can be read or written', ''],
    ['n1 is slow', 'it leaves requests unanswered for more than 400 ms'],
    ['the disk of n3 is full', '']
  ] as const) {
    cluster.node('n3').history.record({ kind: 'alarm', subject, outcome: 'raised', detail })
  }
  await wait(cluster, 5000)
  assert.deepEqual(await alarmsOn(cluster, 'n1'), [
    'resolved n1 and n2 are down. No key can be read or written (as seen by n3)',
    'resolved n1 is slow (it leaves requests unanswered for more than 400 ms, as seen by n3)',
    'resolved the disk of n3 is full'
  ])
})
