/** `anneal demo --temporary`: a demo for the tests of an application. The test helpers of both clients drive it. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { parseAddress } from '../../server/config/address.ts'
import { withAnyPorts } from '../../server/process/any-port.ts'
import { exitFor, usageExit } from '../common/exit.ts'
import { onStopSignal, type Terminal } from '../common/terminal.ts'
import { type DemoCommand, demoActions, type RunCommand } from './demo-actions.ts'
import { DemoCluster } from './demo-cluster.ts'
import { DemoNetwork } from './demo-network.ts'
import { slowRoundTripMs } from './keyboard.ts'
import { PeerProxy } from './peer-proxy.ts'
import type { DemoNodeFlags, DemoOptions } from './plan.ts'

const roundTripMsMax = 60_000

/**
 * Runs a cluster on free ports until stdin ends, and then deletes its data. Once it is ready, it prints the line `{"urls"}`. It answers
 * each line of stdin with a line that has the result of that command, or `error`. Errors: CliExit.
 */
export async function runTemporaryCluster(options: DemoOptions, terminal: Terminal): Promise<void> {
  const stopping = new AbortController()
  const { signal } = stopping
  const stop = () => stopping.abort()
  await using cleanups = new AsyncDisposableStack()
  cleanups.defer(onStopSignal(stop))
  const input = cleanups.use(createInterface({ input: process.stdin, signal }).on('close', stop))
  const lines = input[Symbol.asyncIterator]()
  cleanups.defer(() => void process.stdin.destroy())
  const directory = await mkdtemp(join(tmpdir(), 'anneal-temporary-'))
  cleanups.defer(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }))
  const planned = await planNodes(options, directory, cleanups.use(new PeerProxy()))
  const network = cleanups.adopt(new DemoNetwork(), (opened) => opened.close())
  await network.open(planned.map(({ peer }) => peer))
  const cluster = new DemoCluster({ options, directory, planned, network, terminal, signal })
  cleanups.defer(() => cluster.stop())
  cleanups.defer(stop)
  try {
    await cluster.bootstrap()
    const urls = Object.fromEntries(cluster.nodes.map(({ id, url }) => [id, url]))
    await terminal.out(`${JSON.stringify({ urls })}\n`)
    const run = demoActions(cluster)
    for await (const line of lines)
      await terminal.out(`${JSON.stringify(await answerTo(line, run))}\n`)
  } catch (thrown) {
    if (!signal.aborted) throw thrown
  }
}

/**
 * Chooses free ports. Each node advertises a port of `detour` in place of its HTTP port, so a client takes the printed URL for that of a
 * proxy. It would otherwise discover the other nodes, and a test of a partition would pass without meeting one.
 */
async function planNodes(
  { nodes, set = [] }: DemoOptions,
  directory: string,
  detour: PeerProxy
): Promise<DemoNodeFlags[]> {
  const free = await withAnyPorts(Array(3 * nodes).fill('127.0.0.1:0'))
  const seeds = free.splice(0, nodes)
  const planned: DemoNodeFlags[] = []
  for (const [index, peer] of seeds.entries()) {
    const [http = '', advertised = ''] = free.splice(0, 2)
    await detour.forward(parseAddress(advertised).port, parseAddress(http).port)
    const id = `n${index + 1}`
    planned.push({
      id,
      data: join(directory, id),
      http,
      peer,
      seeds: seeds.join(','),
      zone: `z${index + 1}`,
      set: [`node.advertiseHttp=${advertised}`, 'http.drainMs=0', ...set]
    })
  }
  return planned
}

async function answerTo(line: string, run: RunCommand): Promise<object> {
  try {
    return await run(commandOf(line), () => {})
  } catch (thrown) {
    return { error: exitFor(thrown).message }
  }
}

/** Parses a line such as `cut n3` or `slow n3 300`. Errors: CliExit. */
function commandOf(line: string): DemoCommand {
  const [kind, node = null, ms, ...rest] = line.trim().split(/\s+/)
  if (kind === 'heal' && node === null) return { kind }
  if ((kind === 'kill' || kind === 'revive' || kind === 'cut') && ms === undefined)
    return { kind, node }
  const roundTripMs = Number(ms ?? slowRoundTripMs)
  if (kind === 'slow' && rest.length === 0 && roundTripMs >= 1 && roundTripMs <= roundTripMsMax)
    return { kind, node, roundTripMs }
  const commands = `kill NODE, revive NODE, cut NODE, heal, or slow NODE MS with 1 to ${roundTripMsMax} ms`
  throw usageExit(`${JSON.stringify(line)} is no command: use ${commands}`)
}
