import { maxBy } from '../../../core/order.ts'
import { names } from '../../../core/wording.ts'
import { describeSlowness, type Slowness } from '../../health/slowness.ts'
import type { Finding } from '../schemas.ts'
import { finding } from './finding.ts'
import type { AnsweredMember, Liveness } from './liveness.ts'

const diskAdvice =
  'check its disk with `iostat -x` and `dmesg`, and look for other programs that use the disk'

const adviceBySymptom: Record<Slowness['symptom'], string> = {
  sync: diskAdvice,
  read: diskAdvice,
  link: 'check its network for lost packets and for a saturated link',
  pauses: 'check its machine for swapping, a limit on the CPU, and other busy programs',
  answers: 'the node reports no cause itself, so check its log and its links to the other members'
}

/** Reports the slow members, the slow links and the overloaded members. */
export function slowFindings(liveness: Liveness): Finding[] {
  return [...memberFindings(liveness), ...linkFindings(liveness), ...overloadFindings(liveness)]
}

/** Reports each host that sheds requests, with the share of its worst process. */
function overloadFindings({ answered, hosts }: Liveness): Finding[] {
  const advice =
    'send fewer requests, spread the clients over all nodes, or add processes or nodes. A restart does not help'
  const shareOf = ({ figures }: AnsweredMember) => figures.speed?.shedShare ?? 0
  const overloaded = answered.filter((member) => shareOf(member) > 0)
  return [...Map.groupBy(overloaded, ({ id }) => hosts.hostOf(id))].map(([host, members]) => {
    const percent = Math.ceil(100 * Math.min(1, shareOf(maxBy(members, shareOf))))
    const text = `${host} is overloaded: it has not served ${percent}% of its latest requests`
    return finding('problem', 'speed', text, advice)
  })
}

/** Reports the slow links. Each is a problem, because the quorums would depend on it after one more fault. */
function linkFindings({ slowLinks, hosts }: Liveness): Finding[] {
  const advice =
    'check the network between them for lost packets and for a saturated link. Do not stop another node meanwhile'
  const byHosts = Map.groupBy(slowLinks, ({ ends }) => names(ends.map((id) => hosts.hostOf(id))))
  return [...byHosts].map(([between, links]) => {
    const text = `the link between ${between} is slow or loses packets: a round trip takes ${maxBy(links, ({ ms }) => ms).ms} ms`
    return finding('problem', 'speed', text, advice)
  })
}

/**
 * Reports the slow members. Each is a problem, because it is out of reach like a member that is down. The processes of a host
 * share its disk and its network, so they are reported together if they have the same symptom.
 */
function memberFindings({ slow, hosts }: Liveness): Finding[] {
  const groups = Map.groupBy(slow, ([id, { symptom }]) => `${hosts.hostOf(id)} ${symptom}`)
  return [...groups.values()].flatMap((group) => {
    const [, worst] = maxBy(group, ([, { ms }]) => ms)
    const advice = `${adviceBySymptom[worst.symptom]}. Requests avoid it where they can. Do not stop another node meanwhile`
    return hosts
      .shorten(group.map(([id]) => id))
      .map((name) =>
        finding('problem', 'speed', `${name} is slow: ${describeSlowness(worst)}`, advice)
      )
  })
}
