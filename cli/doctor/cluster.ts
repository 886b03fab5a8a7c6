import { type AnnealClient, AnnealClientError } from '../../client/index.ts'
import {
  foreignNodes,
  type Survey,
  statusReport,
  surveyCluster,
  versionNotes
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
  const { cluster, id, members, problems } = statusReport(survey)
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
    checkFrom('identity', {
      warn: foreignNodes(survey),
      ok: `${cluster}, ${id === null ? 'without an id until all members are upgraded' : `id ${id}`}`,
      advice:
        'no data was mixed. Remove the addresses of the other cluster from `seeds` and from the DNS; see docs/how-to/operate.md'
    }),
    checkFrom('versions', {
      warn: versionNotes(members),
      ok: `${survey.entry.node.version} everywhere`,
      advice: 'finish the upgrade; run mixed versions only briefly'
    }),
    await checkClocks(nodes),
    ...(await checkNodes(nodes)),
    ...(await checkRepair(members))
  ]
}
