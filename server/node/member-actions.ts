import { AnnealError, checkInput, notReady } from '../../core/errors.ts'
import { hasBucket } from '../cluster/access/permissions.ts'
import type { Body } from '../peers/codec/frames.ts'
import type { Node } from './node.ts'
import { backgroundReport } from './repair-report.ts'

type Arguments = Omit<Body<'act'>, 'kind' | 'action'>

const timeoutMs = 20_000
/** An operator asks for the slow requests when a member is frozen, and the answer is in memory. */
const slowRequestsTimeoutMs = 2000
const quarantinedMax = 100

/**
 * The actions that an operator can request of any member through another member. No action takes a backup target or a secret, so a peer
 * cannot make this node write to a place that its settings do not name.
 */
const actions = {
  startRepair(node, { isFull, isDryRun }) {
    const mode = isFull ? 'full' : 'incremental'
    return { id: node.repair.service.runs.start({ mode, dryRun: isDryRun, partitions: null }).id }
  },
  cancelRepairs({ repair: { service } }) {
    const running = service.runs.list().filter(({ state }) => state === 'running')
    return { cancelled: running.map(({ id }) => service.runs.cancel(id).id) }
  },
  async pauseRepair({ repair: { service, governor } }) {
    await service.pause()
    return backgroundReport(service, governor)
  },
  async resumeRepair({ repair: { service, governor } }) {
    await service.resume()
    return backgroundReport(service, governor)
  },
  listQuarantine: (node, { buckets }) =>
    node.quarantine.list(quarantinedMax, '', (bucket) =>
      hasBucket({ name: null, role: 'read', buckets, expiresAtMs: 0 }, bucket)
    ),
  restoreQuarantined: (node, { id }) => node.quarantine.restore(id),
  dropQuarantined: (node, { id }) => node.quarantine.drop(id),
  listSlowRequests: (node) => node.overview.slowRequests.recent,
  showBackups({ config, backup }) {
    const { target, intervalMs, at } = config.backup
    const jobs = backup.jobs.all.map((job) => job.status())
    return { schedule: target === null ? null : { intervalMs, at }, jobs }
  },
  listBackups: (node) => node.backup.jobs.list({}),
  startBackup(node) {
    if (!node.lifecycle.isReady) throw notReady(`node ${node.id} is not ready`)
    return node.backup.jobs.create({ verify: node.config.backup.verify }).status()
  }
} satisfies Record<string, (node: Node, given: Arguments) => unknown>

export type MemberAction = keyof typeof actions

export interface MemberOutcome {
  readonly node: string
  readonly result: unknown
  readonly error: { readonly code: string; readonly detail: string } | null
}

/** Runs an action for a peer. Errors: those of the action; DecodeError if there is no such action. */
export async function answerAction(node: Node, request: Body<'act'>): Promise<Body<'acted'>> {
  checkInput(Object.hasOwn(actions, request.action), 'the action is unknown')
  const result = await actions[request.action as MemberAction](node, request)
  return { kind: 'acted', json: JSON.stringify(result ?? null) }
}

/** Runs an action on one member, which may be this node. Never rejects. */
export async function actOn(
  node: Node,
  member: string,
  action: MemberAction,
  given: Partial<Arguments>
): Promise<MemberOutcome> {
  const defaults = { id: '', isFull: false, isDryRun: false, buckets: [] }
  const request = { kind: 'act', action, ...defaults, ...given } as const
  const failed = (code: string, detail: string) => ({
    node: member,
    result: null,
    error: { code, detail }
  })
  if (member !== node.id && !node.peers.isUp(member))
    return failed('unreachable', `node ${member} is down`)
  try {
    const reply = await (member === node.id
      ? answerAction(node, request)
      : node.peers.ask(
          member,
          'bulk',
          request,
          action === 'listSlowRequests' ? slowRequestsTimeoutMs : timeoutMs
        ))
    if (reply.kind === 'acted') return { node: member, result: JSON.parse(reply.json), error: null }
    if (reply.kind === 'failure') return failed(reply.code, reply.message)
    return failed('unreachable', `node ${member} did not answer, and may still do this`)
  } catch (thrown) {
    const { code, message } = AnnealError.from(thrown)
    return failed(code, message)
  }
}
