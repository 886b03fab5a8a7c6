import { count, table } from '../common/format.ts'
import type { DemoCluster } from './cluster.ts'
import { divergedKeys, keysHelp } from './keyboard.ts'
import { type DemoOptions, portOption } from './plan.ts'

/** Returns the text that the demo prints once all nodes are ready. */
export function welcome(
  { nodes }: DemoCluster,
  demo: DemoOptions & { directory: string; seconds: number; hasKeys: boolean }
): string {
  const { directory, data, seconds, httpPort, hasKeys } = demo
  const [first, second = first] = nodes
  const rows = nodes.map((node) => [
    `  ${node.id}`,
    node.url,
    node.options.flags.peer,
    `${node.pid}`
  ])
  const path = 'kv/demo/greeting'
  const port = portOption(httpPort)
  return [
    `Anneal runs on this machine: ${count(nodes.length, 'node')}, ready after ${seconds.toFixed(1)} s.\n\n`,
    table(['  node', 'HTTP', 'peers', 'pid'], rows),
    '\nWrite on one node, read on another:\n\n',
    `  curl -X PUT -H 'Content-Type: text/plain' --data 'hello' ${first?.url}/${path}\n`,
    `  curl ${second?.url}/${path}\n`,
    '\nMake the replicas differ, and see them heal (from another terminal):\n\n',
    `  npx anneal demo diverge --keys ${divergedKeys}${port}\n`,
    `  npx anneal demo repair${port}\n`,
    `\nDashboard: ${first?.url}/\n`,
    `Data:      ${directory}${data === undefined ? ' (removed on exit)' : ''}\n`,
    ...(hasKeys ? [`Keys:      ${keysHelp}\n`] : []),
    'Stop:      Ctrl-C\n'
  ].join('')
}
