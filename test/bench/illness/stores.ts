import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { keyName } from '../../../cli/bench/keys.ts'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { AnnealClient } from '../../../client/index.ts'
import { assert } from '../../../core/assert.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import type { DelayingProxy } from '../../processes/harness/delaying-proxy.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'
import type { Cure } from '../../processes/harness/illnesses.ts'
import { Server } from '../compare/other-stores.ts'
import { requestLimitMs, type Send } from './open-loop.ts'

const valueBytes = 256

/** The node that gets an illness, and the loads on the other two nodes. */
export interface Patient {
  readonly pid: number
  /** Kills the process. The cure starts it again. */
  kill(): Promise<Cure>
  /** Each load gives one row of the table. They run at the same time. */
  readonly loads: readonly { readonly name: string; readonly send: Send }[]
}

/** Three nodes of one store. `stop` must be called, even if `start` fails. */
export interface StoreUnderTest {
  readonly name: string
  start(): Promise<void>
  /** One function for each role that a sick node can have. It waits until the store is healthy, and then chooses a node. */
  readonly roles: readonly (() => Promise<Patient>)[]
  /** Sends its signals at once, so it also works while this process exits. */
  stop(): Promise<unknown>
}

const buckets = [
  { name: 'Anneal, plain', type: 'lww' },
  { name: 'Anneal, consistent', type: 'consistent' }
] as const

export async function planAnneal(
  directory: string,
  peerProxy: DelayingProxy,
  signal: AbortSignal
): Promise<StoreUnderTest> {
  // The harness has fewer partitions and a longer timeout than a node has by default.
  const env = { ANNEAL_HTTP__DEFAULT_TIMEOUT_MS: '5000', ...process.env }
  const cluster = await ClusterProcess.plan({ directory, peerProxy, partitions: 256, env })
  const clients = cluster.urls.map((url) => new AnnealClient({ nodes: [url] }))
  const sick = cluster.node(3)
  const healthyUrls = cluster.others(sick).map(({ url }) => url)

  const isHealthy = async (): Promise<boolean> => {
    const statuses = await Promise.all(clients.map((client) => client.status()))
    return statuses.every(({ overview }) => overview?.health.state === 'healthy')
  }
  const choosePatient = async (): Promise<Patient> => {
    await cluster.ready()
    await waitFor('Anneal to become healthy', signal, isHealthy)
    return {
      pid: sick.pid,
      async kill() {
        await sick.end('SIGKILL')
        return async () => sick.spawn()
      },
      loads: buckets.map(({ name, type }) => ({ name, send: annealSender(healthyUrls, type) }))
    }
  }
  return {
    name: 'Anneal',
    async start() {
      await cluster.startAll()
      for (const { type } of buckets) await prepareBucket(clients, type, type)
    },
    roles: [choosePatient],
    stop: () => cluster.killAll()
  }
}

export function annealSender(urls: readonly string[], bucket: string): Send {
  return ({ operation, key, node }, signal) => {
    const url = `${urls[node]}/kv/${bucket}/${keyName(key)}`
    if (operation === 'get') return fetchText(url, { signal })
    return fetchText(url, { method: 'PUT', body: randomBytes(valueBytes), signal })
  }
}

type EtcdRole = 'follower' | 'leader'

interface EtcdMember {
  readonly name: string
  readonly client: string
  readonly peer: string
  readonly advertisedPeer: string
}

/** The part of the response of `/v3/maintenance/status` that tells the leader. */
interface EtcdStatus {
  readonly header: { readonly member_id: string }
  readonly leader: string
}

export async function planEtcd(
  program: string,
  directory: string,
  peerProxy: DelayingProxy,
  signal: AbortSignal
): Promise<StoreUnderTest> {
  const members: EtcdMember[] = []
  for (const name of ['etcd1', 'etcd2', 'etcd3']) {
    const [client = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    members.push({ name, client, peer, advertisedPeer: await peerProxy.forwardTo(peer) })
  }
  const servers = new Map<EtcdMember, Server>()
  const startMember = (member: EtcdMember): void => {
    const args = etcdArguments(member, members, directory)
    servers.set(member, new Server(program, args, member.client))
  }

  const choosePatient = async (role: EtcdRole): Promise<Patient> => {
    await waitFor('etcd to become healthy', signal, () => {
      for (const server of servers.values()) server.assertRunning()
      return haveCaughtUp(members)
    })
    const sick = await memberWithRole(members, role)
    const server = servers.get(sick)
    assert(server !== undefined, 'every member has been started')
    const send = etcdSender(members.filter((member) => member !== sick))
    return {
      pid: server.pid,
      async kill() {
        await server.kill()
        return async () => startMember(sick)
      },
      loads: [{ name: `etcd, sick ${role}`, send }]
    }
  }
  return {
    name: 'etcd',
    start: async () => members.forEach(startMember),
    roles: [() => choosePatient('follower'), () => choosePatient('leader')],
    stop: () => Promise.all([...servers.values()].map((server) => server.kill()))
  }
}

function etcdArguments(own: EtcdMember, all: readonly EtcdMember[], directory: string): string[] {
  const founders = all.map(({ name, advertisedPeer }) => `${name}=http://${advertisedPeer}`)
  return [
    `--name=${own.name}`,
    `--data-dir=${join(directory, own.name)}`,
    `--listen-client-urls=http://${own.client}`,
    `--advertise-client-urls=http://${own.client}`,
    `--listen-peer-urls=http://${own.peer}`,
    `--initial-advertise-peer-urls=http://${own.advertisedPeer}`,
    `--initial-cluster=${founders.join(',')}`
  ]
}

/** Whether every member serves a linearizable read. A member does that only once it has applied all committed writes. */
async function haveCaughtUp(members: readonly EtcdMember[]): Promise<boolean> {
  const send = etcdSender(members)
  const signal = AbortSignal.timeout(requestLimitMs)
  const reads = members.map((_, node) => send({ operation: 'get', key: 0, node }, signal))
  return (await Promise.allSettled(reads)).every(({ status }) => status === 'fulfilled')
}

async function memberWithRole(members: readonly EtcdMember[], role: EtcdRole): Promise<EtcdMember> {
  for (const member of members) {
    const url = `http://${member.client}/v3/maintenance/status`
    const status: EtcdStatus = JSON.parse(await fetchText(url, { method: 'POST', body: '{}' }))
    const ownRole = status.leader === status.header.member_id ? 'leader' : 'follower'
    if (ownRole === role) return member
  }
  throw new Error(
    `etcd has no ${role} although no member is sick; repeat the run on an idle machine`
  )
}

function etcdSender(members: readonly EtcdMember[]): Send {
  return ({ operation, key, node }, signal) => {
    const post = (method: string, message: object) => {
      const url = `http://${members[node]?.client}/v3/kv/${method}`
      return fetchText(url, { method: 'POST', body: JSON.stringify(message), signal })
    }
    const encodedKey = btoa(keyName(key))
    if (operation === 'get') return post('range', { key: encodedKey })
    return post('put', { key: encodedKey, value: randomBytes(valueBytes).toString('base64') })
  }
}

/** Returns the body of a successful response, and rejects for any other. */
async function fetchText(url: string, request: RequestInit): Promise<string> {
  const response = await fetch(url, request)
  const text = await response.text()
  if (!response.ok) throw new Error(`${url} responded with ${response.status}: ${text}`)
  return text
}
