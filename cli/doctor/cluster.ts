import { type AnnealClient, AnnealClientError } from '../../client/index.ts'
import {
  changeNotes,
  foreignNodes,
  type Survey,
  statusReport,
  surveyCluster,
  versionNotes,
  waitingNotes
} from '../status/report.ts'
import { type Check, checkFrom, clusterCheck, machineCheck } from './check.ts'
import { checkClocks } from './clocks.ts'
import { checkNodes } from './nodes.ts'
import { checkRepair } from './repair.ts'

export async function checkCluster(client: AnnealClient): Promise<Check[]> {
  let survey: Survey
  try {
    survey = await surveyCluster(client)
  } catch (thrown) {
    if (!(thrown instanceof AnnealClientError)) throw thrown
    // No node answered, so this is not a degraded cluster.
    const advice = 'start a node, or name one with --node'
    return [machineCheck('reachability', 'fail', thrown.message, advice)]
  }
  const { cluster, id, members: known, problems } = statusReport(survey)
  const members = known.filter(({ waiting }) => !waiting)
  const nodes = members
    .filter((member) => member.reachable)
    .map(({ id, http }) => ({ id, url: /^https?:\/\//.test(http) ? http : `http://${http}` }))
  // Full disks have their own check.
  const fullDisks = survey.replies.map(({ answer }) => answer?.node.diskFull)
  const failures = problems.filter((problem) => !fullDisks.includes(problem))
  return [
    clusterCheck(
      'reachability',
      failures.length > 0 ? 'fail' : 'ok',
      [`${nodes.length} of ${members.length} members answer`, ...failures].join('; '),
      'check the logs of these nodes and the network between them'
    ),
    checkMembers(survey),
    checkFrom('identity', {
      warn: foreignNodes(survey),
      ok: `${cluster}, ${id === null ? 'without an id until all members are upgraded' : `id ${id}`}`,
      advice:
        'no data was mixed. Remove the addresses of the other cluster from `seeds` and from the DNS; see docs/how-to/operate.md'
    }),
    checkFrom('versions', {
      warn: versionNotes(known),
      ok: `${survey.entry.node.version} everywhere`,
      advice: 'finish the upgrade; run mixed versions only briefly'
    }),
    await checkClocks(nodes),
    ...(await checkNodes(nodes)),
    ...(await checkRepair(members, secondsSinceChange(survey)))
  ]
}

/** Waiting nodes and a running change are normal, unless the change waits for a node that does not answer. */
function checkMembers(survey: Survey): Check {
  const { topology, replies } = survey
  const change = topology?.change ?? null
  const answers = (id: string) => replies.some(({ member, answer }) => member.id === id && answer)
  const isStalled = change?.waitingFor.some(({ node }) => !answers(node)) === true
  return clusterCheck(
    'members',
    isStalled ? 'warn' : 'ok',
    [...changeNotes(change), ...waitingNotes(survey)].join('; ') || 'no change is running',
    'start the node that the change waits for; if it is gone for good, use `anneal node remove` or `anneal node cancel`'
  )
}

function secondsSinceChange({ topology }: Survey): number {
  if (topology?.change) return 0
  const finished = topology?.history.at(-1)?.finished
  return finished ? (Date.now() - Date.parse(finished)) / 1000 : Number.POSITIVE_INFINITY
}
