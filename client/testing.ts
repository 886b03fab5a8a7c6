/// <reference lib="esnext.disposable" preserve="true" />

/** Throw-away nodes and clusters for the tests of an application: `anneal-client/testing`. It needs Node.js and the server. */

import { AnnealClient } from './client.ts'
import { environment, nodeModule } from './node-modules.ts'
import { checkArgument, checkOptions, oneOf } from './requests.ts'

export interface TestNodeOptions {
  /** Also listen for Redis clients. */
  readonly redis?: boolean
  /**
   * Further settings by their paths, such as `{ 'limits.maxValueBytes': 1024 }`. TLS and `cluster.expectedNodes` are not
   * supported. The node's `client` has no token, so make your own if the settings require one.
   */
  readonly settings?: Readonly<Record<string, string | number | boolean>>
  /** The server's program and its first arguments. Default: the installed package `anneal`, or else `anneal` on the PATH. */
  readonly command?: readonly string[]
}

export interface TestNode extends AsyncDisposable {
  /** Such as `http://127.0.0.1:40123`. */
  readonly url: string
  /** Such as `redis://127.0.0.1:40125`. Null unless the option `redis` is set. */
  readonly redisUrl: string | null
  readonly client: AnnealClient
  /** Resolves when the node has ended and its data is deleted. It may be called again. */
  stop(): Promise<void>
}

export type TestNodeId = 'n1' | 'n2' | 'n3'

/** The settings apply to every node. TLS and tokens are not supported. */
export type TestClusterOptions = Omit<TestNodeOptions, 'redis'>

/** Three nodes with a network that can fail. Its commands run in the order of their calls, and reject with an Error if they are not possible. */
export interface TestCluster extends AsyncDisposable {
  /** The URL of each node. A client that gets some of them does not discover the others, unless it has `ringAware: true`. */
  readonly urls: Readonly<Record<TestNodeId, string>>
  /** Reaches every node, even across a cut. */
  readonly client: AnnealClient
  /** Returns a new client that reaches only these nodes, like an application on their side of a partition. */
  clientOf(node: TestNodeId, ...others: readonly TestNodeId[]): AnnealClient
  /** Ends a node with SIGKILL. The last running node cannot be killed. */
  kill(node: TestNodeId): Promise<void>
  /** Starts a killed node again with its data, and resolves when the nodes see each other. No node may be cut off meanwhile. */
  revive(node: TestNodeId): Promise<void>
  /** Cuts a node off from the others, and resolves when both sides have noticed. */
  cut(node: TestNodeId): Promise<void>
  /** Adds a round trip to the links between a node and the others. */
  slow(node: TestNodeId, roundTripMs: number): Promise<void>
  /** Ends all cuts and delays, and resolves when the nodes see each other. The writes that they have missed follow soon after. */
  heal(): Promise<void>
  /** Resolves when the nodes have ended and their data is deleted. It may be called again. */
  stop(): Promise<void>
}

/** A running `anneal`, which prints lines of JSON. */
interface Server {
  /** The line that the server has printed when it was ready. */
  readonly firstLine: string
  /** Writes a line, and resolves with the line that answers it. */
  ask(line: string): Promise<string>
  stop(): Promise<void>
}

const nodeIdKind = oneOf('n1', 'n2', 'n3')

/**
 * Starts an empty cluster of one node on free ports, and resolves when it serves. The node also ends and deletes its
 * data if this process ends, even by SIGKILL. `ANNEAL_*` variables do not reach it.
 *
 * Errors: Error with the output of the node, if it cannot be started.
 */
export async function startTestNode(options: TestNodeOptions = {}): Promise<TestNode> {
  checkOptions(options, 'redis', 'settings', 'command')
  const redis = options.redis ? ['--redis=127.0.0.1:0'] : []
  const { firstLine, stop } = await startServer('node', ['start', '--temporary', ...redis], options)
  const { url, redisUrl } = JSON.parse(firstLine)
  const client = new AnnealClient({ nodes: [url] })
  return { url, redisUrl, client, stop, [Symbol.asyncDispose]: stop }
}

/** Like `startTestNode`, for a cluster of three nodes. It is the cluster of `anneal demo`, so it needs no root. */
export async function startTestCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  checkOptions(options, 'settings', 'command')
  const { firstLine, ask, stop } = await startServer('cluster', ['demo', '--temporary'], options)
  const urls: TestCluster['urls'] = JSON.parse(firstLine).urls
  const checked = (node: TestNodeId) => {
    checkArgument('the node', node, nodeIdKind)
    return node
  }
  const run = async (line: string) => {
    const { error } = JSON.parse(await ask(line))
    if (error !== undefined) throw new Error(`${line} has failed: ${error}`)
  }
  const clientOf: TestCluster['clientOf'] = (node, ...others) =>
    new AnnealClient({ nodes: [node, ...others].map((id) => urls[checked(id)]), ringAware: false })
  return {
    urls,
    client: clientOf('n1', 'n2', 'n3'),
    clientOf,
    kill: async (node) => run(`kill ${checked(node)}`),
    revive: async (node) => run(`revive ${checked(node)}`),
    cut: async (node) => run(`cut ${checked(node)}`),
    slow: async (node, roundTripMs) => run(`slow ${checked(node)} ${Number(roundTripMs)}`),
    heal: () => run('heal'),
    stop,
    [Symbol.asyncDispose]: stop
  }
}

async function startServer(
  what: 'node' | 'cluster',
  ownArgs: readonly string[],
  { settings = {}, command = installedCommand() }: TestClusterOptions
): Promise<Server> {
  const [program = '', ...args] = [...command, ...ownArgs]
  for (const [path, value] of Object.entries(settings)) args.push(`--set=${path}=${value}`)
  const inherited = Object.entries(environment).filter(([name]) => !name.startsWith('ANNEAL_'))
  const env = { ...Object.fromEntries(inherited), ANNEAL_PARENT_PIPE: '1' }
  // In its own process group, the server outlives a signal to the group of the tests, and can clean up.
  const child = nodeModule('node:child_process').spawn(program, args, { env, detached: true })
  const ended = new Promise<void>((resolve) => child.on('close', () => resolve()))
  let output = ''
  child.on('error', (error) => {
    output = `${error}; install the package anneal, or put the program on the PATH`
  })
  // A write to a server that has ended is reported by `nextLine`.
  child.stdin.on('error', () => {})
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk) => {
      output = `${output}${chunk}`.slice(-10_000)
    })
  }
  const waiting: ((line: string) => void)[] = []
  let isReady = false
  let partial = ''
  child.stdout.on('data', (chunk) => {
    const lines = `${partial}${chunk}`.split('\n')
    partial = lines.pop() ?? ''
    for (const line of lines) {
      isReady ||= line.startsWith('{"url')
      if (isReady) waiting.shift()?.(line)
    }
  })
  // A server that a test forgets to stop must not keep this process alive, but one that it waits for must.
  let waits = 0
  const waitFor = <T>(event: Promise<T>): Promise<T> => {
    const handles = [child, child.stdout, child.stderr]
    if (waits++ === 0) for (const handle of handles) handle.ref()
    return event.finally(() => {
      if (--waits === 0) for (const handle of handles) handle.unref()
    })
  }
  const nextLine = (problem: string) =>
    waitFor(
      new Promise<string>((resolve, reject) => {
        waiting.push(resolve)
        void ended.then(() =>
          reject(new Error(`the test ${what} ${problem}: ${withAdvice(output)}`))
        )
      })
    )
  const ask = (line: string) => {
    child.stdin.write(`${line}\n`)
    return nextLine('has ended')
  }
  const stop = () => {
    child.stdin.destroy()
    return waitFor(ended)
  }
  return { firstLine: await nextLine('did not start'), ask, stop }
}

/** The server's own advice for another Node.js is meant for a checkout of Anneal. */
function withAdvice(output: string): string {
  return output.replace(
    /( is needed, this is v[^;]+);.*/,
    "$1; run the tests with that Node.js, or give it to the server alone: startTestNode({ command: ['/path/to/node', 'node_modules/anneal/bin/anneal.js'] })"
  )
}

/** `node_modules/.bin` is on the PATH only in npm scripts, so the package is looked up first. */
function installedCommand(): string[] {
  try {
    const { resolve } = nodeModule('node:module').createRequire(import.meta.url)
    return [nodeModule('node:process').execPath, resolve('anneal/bin/anneal.js')]
  } catch {
    return ['anneal']
  }
}
