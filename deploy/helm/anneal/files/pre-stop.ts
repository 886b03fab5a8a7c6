// The preStop hook. If the StatefulSet is scaling this pod away, the node hands over its rows before it stops.
// After a rolling update, an eviction or a deletion, the pod returns with its volume and must stay a member.
// It then keeps serving while the quorum needs it, because a rolling update deletes a pod even if another one is down.
// Pods that are deleted together stop in turn: each announces its stop to its node, and then reads the status again.
// Runs in the image, from the package folder, with nothing but Node.js: node pre-stop.ts SERVICE_ACCOUNT_FOLDER
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { type IncomingMessage, request as plainRequest } from 'node:http'
import { get, request as secureRequest } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

interface StatefulSet {
  readonly metadata: { readonly deletionTimestamp?: string }
  readonly spec: { readonly replicas: number; readonly ordinals?: { readonly start?: number } }
}

/** What becomes of this pod. With `refused` and `unreachable`, the API has not told. */
type Fate = 'leaves' | 'returns' | 'ends' | 'refused' | 'unreachable'

/** The fields of `anneal status --json` that the hook reads. */
interface Status {
  readonly health: { readonly state: string; readonly unreadable: number }
  readonly tolerance: {
    readonly groups: readonly { readonly members: readonly string[]; readonly spare: number }[]
  }
  readonly members: readonly Member[]
}

interface Member {
  readonly id: string
  readonly host: string
  readonly state: string
  /** The nodes of 0.9.0 lack it. They run this hook too, because Kubernetes updates its file in the running pods. */
  readonly aboutToStop?: boolean
  readonly slowness: string | null
  readonly behind: { readonly rows: number | null }
}

const apiAttempts = 5
const apiTimeoutMs = 5000
const leaveRetryMs = 30_000
const statusAttempts = 3
const statusTimeoutMs = 30_000
const statusRetryMs = 5000

const [accountFolder = ''] = process.argv.slice(2)
const { ANNEAL_ID: pod = '', KUBERNETES_SERVICE_HOST, KUBERNETES_SERVICE_PORT } = process.env
const [, setName, ordinal] = /^(.+)-(\d+)$/.exec(pod) ?? []

// A node with authentication has its root token at hand.
const rootTokenFile = process.env['ANNEAL_HTTP__AUTH__ROOT_TOKEN_FILE']
const env: NodeJS.ProcessEnv = { ANNEAL_TOKEN_FILE: rootTokenFile, ...process.env }

async function getStatefulSet(): Promise<{ readonly code: number; readonly body: string }> {
  const read = (name: string) => readFileSync(join(accountFolder, name), 'utf8').trim()
  const request = {
    host: KUBERNETES_SERVICE_HOST,
    port: KUBERNETES_SERVICE_PORT,
    path: `/apis/apps/v1/namespaces/${read('namespace')}/statefulsets/${setName}`,
    ca: read('ca.crt'),
    headers: { authorization: `Bearer ${read('token')}` },
    signal: AbortSignal.timeout(apiTimeoutMs)
  }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(request, resolve).on('error', reject)
  })
  return { code: response.statusCode ?? 0, body: await text(response) }
}

/** Zero replicas, like a deleted StatefulSet, stop the whole cluster: no node is left to take the rows. */
function fateIn(set: StatefulSet): Fate {
  if (set.metadata.deletionTimestamp || set.spec.replicas === 0) return 'ends'
  const index = Number(ordinal) - (set.spec.ordinals?.start ?? 0)
  return index < 0 || index >= set.spec.replicas ? 'leaves' : 'returns'
}

async function readFate(): Promise<Fate> {
  let failure: Fate = 'unreachable'
  for (let attempt = 1; attempt <= apiAttempts; attempt++) {
    try {
      const { code, body } = await getStatefulSet()
      if (code === 200) return fateIn(JSON.parse(body))
      if (code === 404) return 'ends'
      // An uninstall deletes the account of the pod and its role.
      if (code === 401 || code === 403) failure = 'refused'
      throw new Error(`status ${code}: ${body}`)
    } catch (error) {
      console.error(`pre-stop: cannot read the StatefulSet ${setName}: ${error}`)
      await sleep(attempt * 200)
    }
  }
  return failure
}

/** Returns whether the node has left the cluster. */
function leave(): boolean {
  console.error(`pre-stop: ${pod} is scaled away and leaves the cluster`)
  const command = ['bin/anneal.js', 'node', 'leave', pod, '--now']
  return spawnSync(process.execPath, command, { stdio: 'inherit', env }).status === 0
}

/** Returns null if the node does not answer. */
function readStatus(): Status | null {
  for (let attempt = 1; attempt <= statusAttempts; attempt++) {
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      ['bin/anneal.js', 'status', '--json'],
      { env, encoding: 'utf8', timeout: statusTimeoutMs, maxBuffer: Infinity }
    )
    // The exit code is 3 for a degraded cluster.
    if (status === 0 || status === 3) return JSON.parse(stdout)
    console.error(`pre-stop: cannot read the status of the cluster: ${stderr}`)
  }
  return null
}

/** Announces the stop with POST, or withdraws it with DELETE. A node that does not answer holds up no stop. */
async function tellNode(method: 'POST' | 'DELETE'): Promise<void> {
  const read = (name: string) => (env[name] ? readFileSync(env[name], 'utf8') : undefined)
  const [node = ''] = (env['ANNEAL_NODE'] || '127.0.0.1:8801').split(',')
  try {
    const url = new URL('/admin/about-to-stop', node.includes('://') ? node : `http://${node}`)
    const token = read('ANNEAL_TOKEN_FILE')?.match(/[!-~]+/)?.[0]
    const options = {
      method,
      ca: read('ANNEAL_CACERT'),
      cert: read('ANNEAL_CLIENT_CERT'),
      key: read('ANNEAL_CLIENT_KEY'),
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
      agent: false,
      signal: AbortSignal.timeout(statusTimeoutMs)
    }
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const send = url.protocol === 'https:' ? secureRequest : plainRequest
      send(url, options, resolve).on('error', reject).end()
    })
    const body = await text(response)
    if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}: ${body}`)
  } catch (error) {
    console.error(`pre-stop: cannot tell the node about the stop: ${error}`)
  }
}

const serves = ({ state, slowness }: Member) => state === 'ready' && slowness === null
const isWell = (member: Member) => serves(member) && member.behind.rows === 0

/**
 * Lists the members that must recover, or restart, before this pod may stop. A sick pod waits for none, and neither does a pod
 * of a cluster that serves no key, because a restart may be what mends them.
 */
function awaitedMembers({ health, tolerance, members }: Status): Member[] {
  const own = members.filter(({ host }) => host === pod)
  if (health.unreadable === 1 || !own.some(serves)) return []
  return tolerance.groups
    .filter((group) => own.some(({ id }) => group.members.includes(id)))
    .flatMap(({ members: ids, spare }) => {
      const partners = members.filter(({ id, host }) => host !== pod && ids.includes(id))
      const stopping = partners.filter((member) => member.aboutToStop && serves(member))
      if (spare > new Set(stopping.map(({ host }) => host)).size) return []
      const unwell = health.state === 'healthy' ? [] : partners.filter((member) => !isWell(member))
      return [...stopping, ...unwell]
    })
}

let isAnnounced = false

/**
 * A pod stops only if it finds no obstacle after its announcement. Of two pods that announce at once, at least one therefore
 * sees the other. The pod with the later name then withdraws, so that they do not wait for each other.
 */
async function isNeeded(): Promise<boolean> {
  if (isAnnounced) await tellNode('POST')
  const status = readStatus()
  if (status === null) return false
  const awaited = awaitedMembers(status)
  if (awaited.length === 0) {
    if (isAnnounced) return false
    isAnnounced = true
    return isNeeded()
  }
  if (isAnnounced && !awaited.every(({ host, aboutToStop }) => aboutToStop && host > pod)) {
    isAnnounced = false
    await tellNode('DELETE')
  }
  const hosts = [...new Set(awaited.map(({ host }) => host))]
  console.error(`pre-stop: ${pod} waits for ${hosts.join(', ')}, to keep the quorum`)
  return true
}

// If the leave is refused, or another pod stays down, the node keeps serving, and the operator has the grace period to react.
let fate = await readFate()
while ((fate === 'leaves' && !leave()) || (fate === 'returns' && (await isNeeded()))) {
  await sleep(fate === 'leaves' ? leaveRetryMs : statusRetryMs)
  const next = await readFate()
  // The machine that is down may have served the API too, so the wait outlasts an outage of the API.
  if (fate === 'leaves' || next !== 'unreachable') fate = next
}
// A needless leave would move all rows of the node, so the hook does not guess.
if (fate === 'refused' || fate === 'unreachable') {
  console.error(`pre-stop: ${pod} stays a member; if it was scaled away, scale up again and retry`)
  process.exitCode = 1
}
