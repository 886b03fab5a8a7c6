import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { messageOf } from '../../core/errors.ts'
import { amount } from '../../core/wording.ts'
import { commandName } from '../../server/process/package-root.ts'
import { makeDirectory } from '../../storage/leveldb/level.ts'
import { exitFor, failedExit } from '../common/exit.ts'
import { joinLines, table } from '../common/format.ts'
import { notify, onStopSignal, type Terminal } from '../common/terminal.ts'
import { ClusterConnection } from '../connection/cluster-connection.ts'
import { controlPath, listenForCommands } from './control-socket.ts'
import { demoActions, type RunCommand } from './demo-actions.ts'
import { DemoCluster, peerAddressOf } from './demo-cluster.ts'
import { DemoNetwork } from './demo-network.ts'
import { divergedKeys, hasKeyboard, keysHelp, readKeys } from './keyboard.ts'
import { type DemoOptions, planDemo, portOption, requireFreePorts } from './plan.ts'

/** Starts the nodes, and runs until the user stops the demo. Errors: CliExit. */
export async function runDemo(options: DemoOptions, terminal: Terminal): Promise<void> {
  const startedAt = performance.now()
  await requireFreePorts(planDemo(options, ''))
  const stopping = new AbortController()
  const { signal } = stopping
  const stop = () => stopping.abort()
  // One Ctrl-C may arrive twice, from the terminal and from npm, so the handler stays until the cleanup is done.
  const cleanups: (() => unknown)[] = [onStopSignal(stop)]
  try {
    const directory = resolve(options.data ?? (await mkdtemp(join(tmpdir(), 'anneal-demo-'))))
    if (options.data !== undefined) await requireDirectory(directory)
    else cleanups.push(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }))
    const network = new DemoNetwork()
    cleanups.push(() => network.close())
    const planned = planDemo(options, directory)
    await network.open(planned.map(({ peer }) => peer))
    const cluster = new DemoCluster({ options, directory, planned, network, terminal, signal })
    cleanups.push(() => cluster.stop())
    await cluster.bootstrap()
    // This writes the cache of members, so that the user's first command finds the other nodes even if the first one is killed.
    const connection = new ClusterConnection(
      [`http://127.0.0.1:${options.httpPort}`],
      'any member',
      terminal
    )
    await connection.open()
    await connection.close()
    const run = demoActions(cluster)
    cleanups.push(await controlBySocket(run, options.httpPort, terminal))
    const hasKeys = hasKeyboard(terminal)
    if (hasKeys) cleanups.push(controlByKeyboard(run, stopping, terminal))
    const seconds = (performance.now() - startedAt) / 1000
    await terminal.out(welcome(cluster, { ...options, directory, seconds, hasKeys }))
    await cluster.ended
    signal.throwIfAborted()
    throw failedExit('every node has ended; stopping the demo')
  } catch (thrown) {
    if (!signal.aborted) throw thrown
    terminal.err('anneal: stopping\n')
  } finally {
    stop()
    for (const cleanup of cleanups.reverse()) await cleanup()
  }
}

/** Checks that the data directory is usable. Otherwise every node would report the same error. */
async function requireDirectory(path: string): Promise<void> {
  try {
    await makeDirectory(path)
    await readdir(path)
  } catch (thrown) {
    const problem = `cannot store data in ${path}: ${messageOf(thrown)}`
    throw failedExit(`${problem}; choose another directory with --data`)
  }
}

function controlBySocket(run: RunCommand, httpPort: number, terminal: Terminal) {
  const listening = listenForCommands(controlPath(httpPort), (command, say) =>
    run(command, (line) => {
      // The demo's own terminal also shows why a node went down.
      void terminal.out(`${line}\n`)
      say(line)
    })
  )
  return listening.catch((thrown) => {
    notify(terminal, `other terminals cannot control this demo: ${messageOf(thrown)}`)
    return () => {}
  })
}

function controlByKeyboard(run: RunCommand, stopping: AbortController, terminal: Terminal) {
  const say = (line: string): void => void terminal.out(`${line}\n`)
  const report = (thrown: unknown) => {
    if (!stopping.signal.aborted) terminal.err(`anneal: ${exitFor(thrown).message}\n`)
  }
  return readKeys(process.stdin, (command) => {
    if (command.kind === 'stop') stopping.abort()
    else if (command.kind === 'help') say(keysHelp)
    else run(command, say).catch(report)
  })
}

/** Returns the text that the demo prints once all nodes are ready. */
function welcome(
  { nodes }: DemoCluster,
  demo: DemoOptions & { directory: string; seconds: number; hasKeys: boolean }
): string {
  const { directory, data, seconds, httpPort, hasKeys } = demo
  const [first, second = first] = nodes
  const rows = nodes.map((node) => [`  ${node.id}`, node.url, peerAddressOf(node), `${node.pid}`])
  const redisUrls = planDemo(demo, '').flatMap(({ redis }) => (redis ? `redis://${redis}` : []))
  const path = 'kv/demo/greeting'
  const port = portOption(httpPort)
  return joinLines([
    `Anneal runs on this machine: ${amount(nodes.length, 'node')}, ready after ${seconds.toFixed(1)} s.\n`,
    table(['  node', 'HTTP', 'peers', 'pid'], rows),
    'Write on one node, read on another:\n',
    `  curl -X PUT -H 'Content-Type: text/plain' --data-binary 'hello' ${first?.url}/${path}`,
    `  curl ${second?.url}/${path}`,
    '\nIf you repeat the PUT, both writes are kept as siblings, and the read returns 300 with both.',
    '\nMake the replicas differ, and see them heal (from another terminal):\n',
    `  ${commandName} demo diverge --keys ${divergedKeys}${port}`,
    `  ${commandName} demo repair${port}`,
    '\nCut a node off or slow it down, and undo that:\n',
    ...['cut', 'slow', 'heal'].map((fault) => `  ${commandName} demo ${fault}${port}`),
    `\nDashboard: ${first?.url}/`,
    `Redis:     ${redisUrls.join(' ') || 'off (turn it on with --redis-port)'}`,
    `Data:      ${directory}${data === undefined ? ' (removed on exit)' : ''}`,
    ...(hasKeys ? [`Keys:      ${keysHelp}`] : []),
    'Stop:      Ctrl-C'
  ])
}
