import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { TestContext } from 'node:test'
import { freePorts } from '../processes/harness/free-ports.ts'
import { program } from '../processes/harness/program.ts'
import { ServerProcess } from '../processes/harness/server-process.ts'
import { type CommandOutcome, runCommand, tryCommand } from './container-command.ts'

const hook = join(import.meta.dirname, '../../deploy/helm/anneal/files/pre-stop.ts')

/** An API server with one StatefulSet, and the files that a pod gets for it. */
export interface FakeKubernetes {
  /** The StatefulSet, or the status of an error. */
  answer: object | number
  /** The answers to the next requests, which go before `answer`. */
  readonly next: (object | number)[]
  /** Runs the preStop hook of a pod whose node listens at `url`. */
  preStop(pod: string, url: string): Promise<CommandOutcome>
}

export function statefulSet(replicas: number, spec: object = {}, metadata: object = {}): object {
  return { metadata, spec: { replicas, ...spec } }
}

/** Needs `openssl` for the certificate. */
export async function startKubernetes(t: TestContext): Promise<FakeKubernetes> {
  const folder = await mkdtemp(join(tmpdir(), 'anneal-account-'))
  t.after(() => rm(folder, { recursive: true }))
  await writeFile(join(folder, 'namespace'), 'shop')
  await writeFile(join(folder, 'token'), 'the-token')
  const server = createServer(await createCertificate(folder), ({ url, headers }, response) => {
    const isAllowed =
      url === '/apis/apps/v1/namespaces/shop/statefulsets/anneal' &&
      headers.authorization === 'Bearer the-token'
    const answer = isAllowed ? (api.next.shift() ?? api.answer) : 403
    response.writeHead(typeof answer === 'number' ? answer : 200).end(JSON.stringify(answer))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => server.close())
  const env = {
    KUBERNETES_SERVICE_HOST: '127.0.0.1',
    KUBERNETES_SERVICE_PORT: String((server.address() as AddressInfo).port)
  }
  const api: FakeKubernetes = {
    answer: 404,
    next: [],
    preStop: (pod, url) =>
      tryCommand(
        [process.execPath, hook, folder],
        { ...env, ANNEAL_ID: pod, ANNEAL_NODE: url },
        dirname(dirname(program))
      )
  }
  return api
}

async function createCertificate(folder: string): Promise<{ key: Buffer; cert: Buffer }> {
  const [key, cert] = [join(folder, 'key.pem'), join(folder, 'ca.crt')]
  const request = 'openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1'
  const names = '-subj /CN=kubernetes -addext subjectAltName=IP:127.0.0.1'
  await runCommand([...`${request} ${names}`.split(' '), '-keyout', key, '-out', cert])
  return { key: await readFile(key), cert: await readFile(cert) }
}

/** Returns five pods with the settings of the StatefulSet. The first three are the initial members. */
export async function createPods(t: TestContext): Promise<ServerProcess[]> {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-pods-'))
  const addresses = (await freePorts(10)).map((port) => `127.0.0.1:${port}`)
  const set = ['cluster.expectedNodes=3', 'cluster.partitions=16', 'cluster.autoJoin=true']
  const pods = addresses.slice(0, 5).map((peer, index) => {
    const id = `anneal-${index}`
    const http = addresses[5 + index] ?? ''
    const seeds = addresses.slice(0, 3)
    return new ServerProcess({ id, data: join(directory, id), http, peer, seeds, set })
  })
  t.after(async () => {
    await Promise.all(pods.map((pod) => pod.end('SIGKILL')))
    await rm(directory, { recursive: true, force: true })
  })
  return pods
}
