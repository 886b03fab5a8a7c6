import { type AnnealClient, AnnealClientError } from '../../client/index.ts'
import { distinct } from '../../core/lists.ts'
import { amount, showSize } from '../../core/wording.ts'
import { hostCountOf } from '../../ring/member.ts'
import type { Finding } from '../../server/status/schemas.ts'
import { showChangeProgress, showSteps } from '../node/wording.ts'
import { fetchReport, isMember, type StatusReport } from '../status/report.ts'
import { showRepairs, showReplicaHealth } from '../status/wording.ts'
import { type DoctorCheck, doctorCheck } from './check.ts'

/** The name of each check, and what it says if nothing is wrong. */
const checks: Record<Finding['kind'], [name: string, ok: (report: StatusReport) => string]> = {
  availability: ['availability', ({ health }) => health.summary],
  votes: ['votes', () => 'all consistent keys have a quorum'],
  reachability: ['reachability', showAnswers],
  speed: ['speed', () => 'no member is slow or overloaded'],
  members: [
    'members',
    ({ change }) =>
      change === null
        ? 'no change is running'
        : `a change is running (${showSteps(change.changes)}), ${showChangeProgress(change)}`
  ],
  identity: [
    'identity',
    ({ cluster, id }) => `${cluster}, ${id === null ? 'not bootstrapped yet' : `id ${id}`}`
  ],
  versions: [
    'versions',
    ({ members, featureLevel }) =>
      `${members.find((m) => m.version)?.version} everywhere, feature level ${featureLevel}`
  ],
  settings: ['settings', () => 'the shared settings are equal on all members'],
  clocks: ['clocks', () => 'the clock skew is below two seconds'],
  disks: ['disks', showFreeSpace],
  files: ['open files of nodes', () => 'enough on every node'],
  sizing: ['sizing', () => 'no node has more data than the sizing rules allow'],
  damage: ['damage', () => 'no corrupt data was found since the nodes started'],
  quarantine: ['quarantine', () => 'nothing is in quarantine'],
  certificates: ['certificates', showExpiry],
  transitions: ['transitions', () => 'no change of TLS, tokens or the secret is unfinished'],
  differences: ['replicas', ({ replicas }) => showReplicaHealth(replicas)],
  verification: [
    'repair age',
    ({ replicas }) =>
      replicas.unverified === 0
        ? 'no verification is overdue'
        : 'nodes started or changed recently; verification is not complete yet'
  ],
  repair: [
    'repair',
    ({ repairs }) => showRepairs(repairs).join('; ') || 'runs in the background everywhere'
  ],
  hints: ['hints', () => 'no hint is overdue'],
  copies: ['copies', () => 'no key depends on a single disk'],
  quorums: ['quorums', () => 'the read and write quorums overlap in every bucket'],
  quotas: ['quotas', () => 'no bucket is nearly full'],
  keys: ['costly keys', () => 'no key in use is very large or has many siblings'],
  processes: ['processes', () => 'no host runs fewer processes than before'],
  transactions: ['transactions', () => 'no Redis transaction has used several keys'],
  refusals: ['redis refusals', () => 'no Redis command was refused since the nodes started'],
  backups: ['backups', () => 'no backup is overdue']
}

const outcomes = { problem: 'fail', warning: 'warn', info: 'note' } as const

/** Sorts the findings of the cluster's overview into checks. */
export async function checkCluster(
  client: AnnealClient
): Promise<{ checks: DoctorCheck[]; history: StatusReport['history'] }> {
  let report: StatusReport
  try {
    report = await fetchReport(client)
  } catch (thrown) {
    if (!(thrown instanceof AnnealClientError)) throw thrown
    // No node answered. That gets the exit code of a failure, and not that of a degraded cluster.
    const advice =
      thrown.status === 401
        ? 'set ANNEAL_TOKEN'
        : 'start the node, restart it if it hangs, or name another one with --node'
    return { checks: [doctorCheck('reachability', 'fail', thrown.message, advice)], history: [] }
  }
  const all = Object.entries(checks).map(([kind, [name, ok]]): DoctorCheck => {
    const found = report.findings.filter((each) => each.kind === kind)
    // The overview lists the gravest findings first.
    const outcome = found[0] ? outcomes[found[0].severity] : outcomeWithoutFinding(kind, report)
    const text = found.map((each) => each.text).join('; ') || ok(report)
    const advice = distinct(found.flatMap((each) => each.advice || []))
    return { ...doctorCheck(name, outcome, text, advice.join('; ')), isAboutCluster: true }
  })
  return { checks: [...all, ...(await checkAccess(client))], history: report.history }
}

/** Says whether the node that answers needs tokens. A client that may not read the settings gets no such check. */
async function checkAccess(client: AnnealClient): Promise<DoctorCheck[]> {
  const report = await client.config().catch(() => null)
  if (report === null) return []
  const settings = new Map(report.settings.map(({ name, value }) => [name, value]))
  const hasTokens = settings.get('http.auth.rootTokenFile') !== null
  // The other containers of its network reach a node that is published only on loopback.
  const isExposed =
    settings.get('http.auth.open') === true || Boolean(settings.get('node.publishedOn'))
  const outcome = !hasTokens && isExposed ? 'warn' : 'ok'
  const text = hasTokens
    ? `${report.node} needs a token from every client`
    : `${report.node} serves without tokens: every client that reaches it may do anything`
  const advice =
    'keep its ports on a trusted network, or see docs/how-to/secure-a-cluster.md#secure-a-running-cluster'
  return [{ ...doctorCheck('access', outcome, text, advice), isAboutCluster: true }]
}

/** The finding of another check may already explain why requests fail, or why a member has not answered. */
function outcomeWithoutFinding(
  kind: string,
  { health, members }: StatusReport
): DoctorCheck['outcome'] {
  if (kind === 'availability' && health.state === 'unavailable') return 'fail'
  const isAnswered = members.filter(isMember).every(({ reachable }) => reachable)
  return kind === 'reachability' && !isAnswered ? 'warn' : 'ok'
}

function showAnswers({ members }: StatusReport): string {
  const counted = members.filter(isMember)
  const hosts = hostCountOf(counted)
  const where = hosts < counted.length ? `, on ${amount(hosts, 'host')}` : ''
  return `${counted.filter(({ reachable }) => reachable).length} of ${counted.length} members answer${where}`
}

function showFreeSpace({ members }: StatusReport): string {
  const least = Math.min(...members.flatMap(({ diskFreeBytes }) => diskFreeBytes ?? []))
  return Number.isFinite(least) ? `${showSize(least)} or more free on every node` : 'not reported'
}

function showExpiry({ members }: StatusReport): string {
  const least = Math.min(...members.flatMap(({ certificateSeconds }) => certificateSeconds ?? []))
  if (!Number.isFinite(least)) return 'TLS is off'
  return `the first certificate or CA expires in ${amount(Math.floor(least / 86_400), 'day')}`
}
