import { AnnealError, checkInput, notReady } from '../../core/errors.ts'
import { idsOf } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import type { BackupsApi } from '../api/backups-api.ts'
import type {
  ClusterSlowRequests,
  MemberAction,
  MemberActionsApi,
  MemberOutcome
} from '../api/cluster-api.ts'
import type { QuarantineApi, RepairApi } from '../api/repair-api.ts'
import { hasBucket } from '../cluster/access/permissions.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../peers/peers.ts'
import type { Body } from '../peers/requests.ts'
import { sharedResult } from '../status/collect/shared-result.ts'
import type { SlowRecord } from '../status/collect/slow-requests.ts'

/** The parts of a member on which the actions work. */
export interface ActionTargets {
  readonly selfId: string
  readonly backupSettings: Config['backup']
  readonly repair: RepairApi
  readonly quarantine: QuarantineApi
  readonly backups: BackupsApi
  readonly slowRequests: () => readonly SlowRecord[]
  readonly isReady: () => boolean
}

type Perform = (targets: ActionTargets, request: Body<'act'>) => unknown

const actionTimeoutMs = 20_000
/** An operator asks for the slow requests and the sessions when a member is frozen, and a running member answers from memory. */
const fromMemoryTimeoutMs = 2000
/** How long callers share the slow requests, for each peer. Many dashboards thus cost no more than one. */
const slowKeepMsPerPeer = 20
const quarantinedMax = 100

/** What each action does on the member that runs it. The result is sent as JSON. */
const actions: Readonly<Record<MemberAction['name'], Perform>> = {
  startRepair({ repair }, { isFull, isDryRun }) {
    const mode = isFull ? 'full' : 'incremental'
    return { id: repair.startRun({ mode, dryRun: isDryRun, partitions: null }) }
  },
  cancelRepairs({ repair }) {
    const running = repair.runIds().filter((id) => repair.describeRun(id).state === 'running')
    return { cancelled: running.map((id) => repair.cancelRun(id).id) }
  },
  pauseRepair: ({ repair }) => repair.pause(),
  resumeRepair: ({ repair }) => repair.resume(),
  listSessions: ({ repair }, { buckets }) => repair.sessions(matcherOf(buckets)),
  listQuarantine: ({ quarantine }, { buckets }) =>
    quarantine.list(quarantinedMax, undefined, matcherOf(buckets)),
  restoreQuarantined: ({ quarantine }, { id }) => quarantine.restore(id),
  dropQuarantined: ({ quarantine }, { id }) => quarantine.drop(id),
  listSlowRequests: ({ slowRequests }) => slowRequests(),
  showBackups({ backupSettings, backups }) {
    const { target, intervalMs, at } = backupSettings
    return { schedule: target === null ? null : { intervalMs, at }, jobs: backups.recentJobs() }
  },
  listBackups: ({ backups }) => backups.list({}),
  startBackup({ selfId, isReady, backupSettings, backups }) {
    if (!isReady()) throw notReady(`node ${selfId} is not ready`)
    return backups.create({ verify: backupSettings.verify })
  }
}

function matcherOf(buckets: readonly string[]): (bucket: string) => boolean {
  return (bucket) => hasBucket({ name: null, role: 'read', buckets, expiresAtMs: 0 }, bucket)
}

/** Runs an action on this node. Errors: those of the action; DecodeError if there is no such action. */
export async function answerAction(
  targets: ActionTargets,
  request: Body<'act'>
): Promise<Body<'acted'>> {
  checkInput(Object.hasOwn(actions, request.action), 'the action is unknown')
  const result = await actions[request.action as MemberAction['name']](targets, request)
  return { kind: 'acted', json: Buffer.from(JSON.stringify(result ?? null)) }
}

interface MemberActionsParts {
  readonly clock: Clock
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly targets: ActionTargets
}

/** Sends an operator's actions to the members over the peer links, and collects their outcomes. */
export class MemberActions implements MemberActionsApi {
  readonly slowRequests: () => Promise<ClusterSlowRequests>
  readonly #parts: MemberActionsParts

  constructor(parts: MemberActionsParts) {
    this.#parts = parts
    const keepMs = () => slowKeepMsPerPeer * parts.cluster.others.length
    this.slowRequests = sharedResult(parts.clock, keepMs, () => this.#collectSlowRequests())
  }

  async run(action: MemberAction, member: string | null): Promise<readonly MemberOutcome[]> {
    const { cluster, targets } = this.#parts
    const all = [targets.selfId, ...idsOf(cluster.others)].sort()
    if (member !== null && !all.includes(member)) {
      const message = '?node= names no member: GET /admin/status lists the members'
      throw new AnnealError('not_found', message)
    }
    const chosen = member === null ? all.filter((id) => !cluster.isWaiting(id)) : [member]
    return Promise.all(chosen.map((id) => this.#runOn(id, action)))
  }

  async #collectSlowRequests(): Promise<ClusterSlowRequests> {
    const outcomes = await this.run({ name: 'listSlowRequests' }, null)
    return {
      records: outcomes
        .flatMap(({ result }) => (result ?? []) as SlowRecord[])
        // For 0.9.0 peers: their records have no size.
        .map((record) => ({ ...record, bytes: record.bytes ?? null })),
      missing: outcomes.filter(({ error }) => error !== null).map(({ node }) => node)
    }
  }

  /** Runs an action on one member, which may be this node. Never rejects. */
  async #runOn(member: string, action: MemberAction): Promise<MemberOutcome> {
    const { peers, targets } = this.#parts
    const failed = (code: string, detail: string): MemberOutcome => ({
      node: member,
      result: null,
      error: { code, detail }
    })
    const isSelf = member === targets.selfId
    if (!isSelf && !peers.isUp(member)) return failed('unreachable', `node ${member} is down`)
    const request = requestOf(action)
    const isFromMemory = action.name === 'listSlowRequests' || action.name === 'listSessions'
    const timeoutMs = isFromMemory ? fromMemoryTimeoutMs : actionTimeoutMs
    try {
      const reply = await (isSelf
        ? answerAction(targets, request)
        : peers.ask(member, 'bulk', request, timeoutMs))
      if (reply.kind === 'acted') {
        const result: unknown = JSON.parse(Buffer.from(reply.json).toString())
        return { node: member, result, error: null }
      }
      if (reply.kind === 'failure') return failed(reply.code, reply.message)
      return failed('unreachable', `node ${member} did not answer, and may still do this`)
    } catch (thrown) {
      const { code, message } = AnnealError.from(thrown)
      return failed(code, message)
    }
  }
}

/** Encodes an action for the wire, where the fields that it does not use have their protobuf defaults. */
function requestOf(action: MemberAction): Body<'act'> {
  return {
    kind: 'act',
    action: action.name,
    id: 'id' in action ? action.id : '',
    isFull: action.name === 'startRepair' && action.isFull,
    isDryRun: action.name === 'startRepair' && action.isDryRun,
    buckets: 'buckets' in action ? action.buckets : []
  }
}
