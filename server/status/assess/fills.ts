import { idsOf, splitBy, sum, sumOf } from '../../../core/lists.ts'
import { roughDuration } from '../../../core/wording.ts'
import { targetOf } from '../../../ring/ring.ts'
import { twinsOf } from '../../../ring/twins.ts'
import { longFillSeconds } from '../../membership/time-left.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { Finding } from '../schemas.ts'
import type { PartitionState } from './copies.ts'
import type { NodeBacklog } from './entropy.ts'
import { finding } from './finding.ts'
import type { AnsweredMember, Liveness } from './liveness.ts'

/** Says what would shorten the fills that are running. */
export function fillFindings(
  view: ClusterView,
  liveness: Liveness,
  states: readonly PartitionState[],
  backlogs: readonly NodeBacklog[]
): Finding[] {
  const receivers = liveness.answered.filter((node) => awaitedBy(node).length > 0)
  const secondsLeft = (node: AnsweredMember) => {
    const all = sumOf(awaitedBy(node), (partition) => states[partition]?.keys ?? 0)
    const own = sumOf(awaitedBy(node), (partition) => node.keys.counts[partition] ?? Infinity)
    const perSecond = backlogs.find(({ id }) => id === node.id)?.convergingPerSecond ?? 0
    // A clone starts from nothing, so it gains little for a node that has most of its rows.
    const isEarly = all - own > sum(node.keys.counts)
    return isEarly && perSecond > 0 ? (all - own) / perSecond : 0
  }
  return splitBy(receivers, ({ host }) => host).flatMap((host) =>
    cloneAdvice(view, liveness, host, Math.max(...host.map(secondsLeft)))
  )
}

function awaitedBy({ facts }: AnsweredMember): number[] {
  return [...facts.behind, ...facts.unfilled]
}

/** Advises a clone for the processes of one host, if it is possible and if their directory can be emptied safely. */
function cloneAdvice(
  { ring, change }: ClusterView,
  liveness: Liveness,
  processes: readonly AnsweredMember[],
  seconds: number
): Finding[] {
  const ids = idsOf(processes)
  const [id] = ids
  if (id === undefined || seconds < longFillSeconds) return []
  const host = liveness.hosts.hostOf(id)
  const isReplacement = change?.changes.some(
    (step) => step.action === 'replace' && liveness.hosts.idsOf(step.by ?? '').includes(id)
  )
  if (ring.phase !== 'settled' && !isReplacement) return []
  // The node may have acknowledged writes. Its directory may go only while all other copies are intact and can be reached.
  const others = idsOf(targetOf(ring).members).filter((other) => !ids.includes(other))
  const intact = new Set(idsOf(liveness.answered.filter(isIntact)))
  const isSafe = others.every((other) => intact.has(other) && ring.hostOf(other) !== host)
  const twins = ids.map((each) => twinsOf(ring, each).find((twin) => others.includes(twin)))
  const twin = liveness.answered.find((member) => member.id === twins[0])
  if (!isSafe || twin === undefined || twins.includes(undefined)) return []
  const url = `${twin.facts.hasHttps ? 'https' : 'http'}://${twin.http}`
  const text = `the fill of ${host} will take another ${roughDuration(seconds)}, and a clone of its twin is faster`
  const advice = `this note appears only while the other copies are intact, so check it just before you begin. Stop ${host}, empty its data directory, run \`anneal clone --from ${url}\` with its settings on its machine, and start it again. It is down meanwhile, and loses any writes with w=1 that only it has. See docs/how-to/recover.md#clone-a-large-node`
  return [finding('info', 'repair', text, advice)]
}

function isIntact(node: AnsweredMember): boolean {
  const { unrepaired, votes } = node.facts
  return awaitedBy(node).length + unrepaired + (votes?.unsound.length ?? 0) === 0
}
