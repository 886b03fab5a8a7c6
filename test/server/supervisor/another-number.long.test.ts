import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Overview } from '../../../server/status/schemas.ts'
import { HostProcess, type Topology } from './host-process.ts'

test('a larger and a smaller number of processes are one membership change each', async (t) => {
  // One host has the only copy of each key, so a row that is not handed over is lost.
  const [host] = await HostProcess.prepare(t, 1, ['replication.n=1', 'http.drainMs=1000'])
  assert.ok(host)
  const layout = async () => (await host.json<Topology>('/admin/topology')).layout
  const restartWith = async (processes: number) => {
    assert.equal(await host.end('SIGTERM'), 0, host.lastLines())
    await host.run(processes)
  }
  await host.run(1)
  await host.writeKeys()

  await restartWith(3)
  await host.waitConnected(3)
  assert.equal(await layout(), 1)
  await host.assertKeys()

  await restartWith(1)
  const retired = () => host.log.filter(({ msg }) => msg.includes('no longer started'))
  await host.until('has retired the surplus processes', () => retired().length === 2)
  await restartWith(1)
  assert.equal(host.pids.size, 0, 'the node runs without a supervisor again')
  assert.equal(await layout(), 2)
  const { overview } = await host.json<{ overview: Overview }>('/admin/status')
  assert.partialDeepStrictEqual(overview.findings, [
    { severity: 'info', text: 'host n1 has returned with fewer processes: 1 instead of 3' }
  ])
  await host.assertKeys()
})

test('a host that returns without one of its processes is named by the status and the plan', async (t) => {
  const [host] = await HostProcess.prepare(t, 1, ['http.drainMs=1000'])
  assert.ok(host)
  await host.run(2)
  await host.writeKeys()
  assert.equal(await host.end('SIGTERM'), 0, host.lastLines())
  await rm(join(host.settings.data, 'process-2'), { recursive: true })
  host.spawn(['node.processes=1'])
  const danger =
    /host n1 has returned with fewer processes: 1 instead of 2, .* still includes n1\.2/
  await host.until('names the missing process', async () => {
    const { status, body } = await host.call('/admin/status')
    const { overview }: { overview?: Overview } = status === 200 ? JSON.parse(`${body}`) : {}
    return overview?.findings.some(({ text }) => danger.test(text)) === true
  })
  await host.until('names it in the plan', async () =>
    danger.test(`${(await host.call('/admin/topology/plan')).body}`)
  )
})
