import { showDuration } from '../common/format.ts'
import { memberClient } from '../common/members.ts'
import type { MemberReport } from '../status/report.ts'
import { type Check, checkFrom } from './check.ts'

/** Repairs and hints are overdue after this many repair intervals. */
const overdueIntervals = 10

type NodeRepair = Awaited<ReturnType<typeof readRepairState>>

/** Checks that background repair runs and keeps up, and that hints are delivered. */
export async function checkRepair(
  members: readonly MemberReport[],
  sinceChangeSeconds: number
): Promise<Check[]> {
  const down = members.filter((member) => !member.reachable).map(({ id }) => id)
  const asking = members
    .filter((member) => member.reachable)
    .map((member) => readRepairState(member, sinceChangeSeconds))
  // The reachability check reports nodes that do not answer.
  const nodes = (await Promise.all(asking.map((state) => state.catch(() => [])))).flat()
  return nodes.length === 0 ? [] : [repairAge(nodes), paused(nodes), overdueHints(nodes, down)]
}

async function readRepairState(member: MemberReport, sinceChangeSeconds: number) {
  const client = memberClient(member)
  const [repair, hints] = await Promise.all([client.repair(), client.hints()])
  const limitSeconds = repair.background.intervalSeconds * overdueIntervals
  // A node that started or got other partitions recently has not had time to verify everything.
  const isStarting =
    repair.summary.neverEqual > 0 &&
    repair.background.state !== 'paused' &&
    Math.min(member.uptimeSeconds ?? 0, sinceChangeSeconds) <= limitSeconds
  return { ...repair, id: member.id, hints, limitSeconds, isStarting }
}

function repairAge(nodes: readonly NodeRepair[]): Check {
  const starting = nodes.filter((node) => node.isStarting).map(({ id }) => id)
  return checkFrom('repair age', {
    warn: nodes.flatMap(({ id, summary, limitSeconds, isStarting }) => {
      const { oldestEqualSeconds: age, neverEqual } = summary
      if (age !== null) {
        return age > limitSeconds ? [`${id} was last verified ${showDuration(age)} ago`] : []
      }
      return neverEqual > 0 && !isStarting ? [`${id} never verified ${neverEqual} partitions`] : []
    }),
    ok:
      starting.length === 0
        ? 'all replicas were verified recently'
        : `${starting.join(', ')} started or changed recently; verification is not complete yet`,
    advice: '`anneal repair status` shows why each peer waits; `anneal repair` compares now'
  })
}

function paused(nodes: readonly NodeRepair[]): Check {
  return checkFrom('repair', {
    warn: nodes
      .filter(({ background }) => background.state === 'paused')
      .map(({ id, background }) => `${id}: ${background.reason ?? 'paused'}`),
    ok: 'runs in the background everywhere',
    advice:
      'run `anneal repair resume --node URL` if an operator paused it; if it paused itself, find out why requests are slow'
  })
}

/** Old hints are normal if their target is down or their holder cannot reach it. */
function overdueHints(nodes: readonly NodeRepair[], down: readonly string[]): Check {
  return checkFrom('hints', {
    warn: nodes.flatMap(({ id, peers, hints, limitSeconds }) => {
      const unreachable = [...down, ...peers.filter(({ up }) => !up).map(({ peer }) => peer)]
      return hints
        .filter(({ target }) => !unreachable.includes(target))
        .filter(({ oldestSeconds }) => (oldestSeconds ?? 0) > limitSeconds)
        .map(({ target, count }) => `${id} keeps ${count} for ${target}, which is up`)
    }),
    ok: 'none wait for a reachable node',
    advice: 'POST /admin/hints/flush retries now; the log of the target shows why it refuses them'
  })
}
