import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { tryCommand } from './container-command.ts'
import { createPods, startKubernetes, statefulSet } from './fake-kubernetes.ts'

const skip = (await tryCommand(['openssl', 'version'])).code !== 0 && 'there is no openssl here'

test('of two pods that are deleted together, one stops and the other waits for its return', {
  skip
}, async (t) => {
  const api = await startKubernetes(t)
  api.answer = statefulSet(3)
  const pods = (await createPods(t)).slice(0, 3)
  await Promise.all(pods.map((pod) => pod.start(['http.drainMs=0'])))
  const [first = assert.fail(), ...deleted] = pods
  const client = new AnnealClient({ nodes: [first.url] })
  await first.until(
    'is healthy',
    async () => (await client.status()).overview?.health.state === 'healthy'
  )

  const hooks = deleted.map(async (pod) => ({ pod, ...(await api.preStop(pod.id, pod.url)) }))
  const { pod: earlier } = await Promise.race(hooks)
  await earlier.end('SIGTERM')
  await earlier.start()
  const later = (await Promise.all(hooks)).find(({ pod }) => pod !== earlier)
  assert.match(later?.stderr ?? '', new RegExp(`waits for ${earlier.id},`))
})
