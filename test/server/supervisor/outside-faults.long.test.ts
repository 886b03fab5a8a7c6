import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { test } from 'node:test'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { send } from '../../support/http-request.ts'
import { newAuthority, nodeTexts, pathsIn, writeTexts } from '../tls/certificates.ts'
import { HostProcess } from './host-process.ts'

test('faults outside a host of two processes', async (t) => {
  const collector = createServer((socket) => socket.on('error', () => {}).resume())
  await once(collector.listen(0, '127.0.0.1'), 'listening')
  t.after(() => collector.close())
  const paths = pathsIn(temporaryTarget(t), 'peer')
  const texts = await nodeTexts(await newAuthority())
  const [host] = await HostProcess.prepare(t, 1, [
    'replication.n=1',
    `tracing.endpoint=http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    'tracing.sampleRatio=1',
    ...Object.entries(paths).map(([name, path]) => `peer.tls.${name}=${path}`)
  ])
  assert.ok(host)

  await t.test('an invalid file ends the start if no process can serve', async () => {
    await writeTexts(paths, { ...texts, cert: 'broken' })
    host.spawn(['node.processes=2'])
    assert.equal(await host.ended, 2)
    assert.match(host.lastLines(), /peer\.tls/)
  })

  await t.test('a process that restarts onto it waits for the mend, alone', async () => {
    await writeTexts(paths, texts)
    await host.run(2)
    await host.writeKeys()
    const sibling = host.pids.get('n1')
    await writeTexts(paths, { cert: 'broken' })
    host.signalMember('n1.2', 'SIGKILL')
    await host.until('has seen n1.2 fail', () => host.log.some(({ ending }) => ending === 2))
    await writeTexts(paths, texts)
    await host.waitConnected(2)
    assert.equal(host.pids.get('n1'), sibling)
    await host.assertKeys()
  })

  await t.test('it serves and stops while its output and its spans are not read', async () => {
    host.stopReading()
    // Each action is a line of the audit log. Together they exceed the buffers of a socket.
    const actions = 1000
    for (let i = 0; i < actions; i++) await send(host.url, 'POST', '/admin/repair/resume')
    await host.assertKeys()
    assert.equal(await host.end('SIGTERM'), 0)
    const logged = host.log.filter(({ audit }) => audit === 'action').length
    assert.ok(logged > 0 && logged < actions, `the output was full, with ${logged} actions`)
  })
})
