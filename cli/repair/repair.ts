import type { AnnealClient, RepairRunStatus, RingStatus } from '../../client/index.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { CliExit, exitCodes, failedExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { wholeNumber } from '../common/options.ts'
import { clientForJob } from '../common/poll-job.ts'
import { clearLine } from '../common/terminal.ts'
import { askDataHolders, isDegraded, showFailures } from '../connection/data-holders.ts'
import { registerRepairCommands } from './commands.ts'
import { showExplanation } from './explanation.ts'
import { followRepair, showRepairBar, showRepairProgress, showRepairSummary } from './progress.ts'

type RepairCommand = Invocation<{
  readonly full?: boolean
  readonly dryRun?: boolean
  readonly explain?: boolean
  readonly partition?: readonly number[]
  readonly watch?: boolean
  readonly all?: boolean
}>

type RunScope = Pick<RepairCommand['options'], 'full' | 'partition'>

export function registerRepair(program: CliCommand): void {
  const append = (text: string, earlier: number[] = []) => [
    ...earlier,
    wholeNumber(0, 65_535)(text)
  ]
  const command = addCommand(program, 'repair', {
    summary: 'compare replicas and repair their differences',
    details:
      'One node compares its partitions with the other replicas and repairs both sides. The repair continues after Ctrl-C.\n\n' +
      'The exit code is 1 if the repair fails, and 3 if members are down.',
    examples: [
      'repair',
      'repair --explain',
      'repair --full --partition 17',
      'repair pause',
      'repair status --json'
    ]
  })
    .option('--full', 'recompute the trees from the rows first, on both sides')
    .option('--dry-run', 'count differences without repairing them')
    .option('--explain', 'show the hashes that were compared on each level, and the keys found')
    .option('--partition <number>', 'repair only this partition; may be repeated', append)
    .option('--all', 'run on every reachable member, one at a time')
    .option('--watch', 'show progress on stderr if stdout is not a terminal')
  command.clusterAction(repair)
  registerRepairCommands(command)
}

async function repair(invocation: RepairCommand): Promise<void> {
  const { client, options, print } = invocation
  const runs: (RepairRunStatus & { readonly node?: string })[] = []
  const replies = options.all ? await askDataHolders(invocation, (one) => one.identify()) : []
  const ring = options.all && options.full ? await client.ring() : null
  const recomputed = new Set<number>()
  for (const reply of replies) {
    if (reply.failure !== null) continue
    const node = reply.member.id
    for (const scope of scopesOf(node, options, ring, recomputed)) {
      const run = await repairNode(reply.client, invocation, scope)
      runs.push({ node, ...run })
      if (!scope.full || outcomeOf(run) !== 'ok') continue
      for (const id of partitionsOf(node, ring, scope)) recomputed.add(id)
    }
  }
  if (!options.all) runs.push(await repairNode(client, invocation, options))
  await print(options.all ? { runs } : runs[0], (paint) => {
    const summaries = runs.map((run) => {
      const text = paint(outcomeOf(run) === 'ok' ? 'good' : 'bad', showRepairSummary(run))
      const summary = run.node === undefined ? `${text}\n` : `${printable(run.node)}: ${text}\n`
      if (run.explanation === undefined) return summary
      return `${summary}\n${showExplanation(run, run.explanation)}`
    })
    return summaries.join('') + showFailures(replies, paint)
  })
  const outcomes = runs.map(outcomeOf)
  if (outcomes.includes('failed')) throw failedExit()
  if (outcomes.includes('degraded') || isDegraded(replies)) throw new CliExit(exitCodes.degraded)
  const left = replies.filter(({ failure }) => failure !== null).map(({ member }) => member.id)
  if (left.length > 0) throw failedExit(printable(`no repair ran on ${left.join(', ')}`))
}

/**
 * Returns the runs of one member. A full repair recomputes the trees of all replicas, so the later members repair those
 * partitions incrementally, and each replica is read once.
 */
function scopesOf(
  node: string,
  asked: RunScope,
  ring: RingStatus | null,
  recomputed: ReadonlySet<number>
): RunScope[] {
  const own = partitionsOf(node, ring, asked)
  const done = own.filter((id) => recomputed.has(id))
  if (done.length === 0) return [asked]
  const left = own.filter((id) => !recomputed.has(id))
  const scopes = [
    { full: true, partition: left },
    { full: false, partition: done }
  ]
  return scopes.filter(({ partition }) => partition.length > 0)
}

/** Returns the partitions of a scope that a member replicates. It returns none without a ring. */
function partitionsOf(node: string, ring: RingStatus | null, { partition }: RunScope): number[] {
  return (ring?.partitions ?? [])
    .filter(({ replicas }) => replicas.includes(node))
    .map(({ id }) => id)
    .filter((id) => partition?.includes(id) ?? true)
}

/** Returns the name of the exit code for a repair. A failure with unreachable members counts as a degraded cluster. */
function outcomeOf({ state, skipped }: RepairRunStatus): keyof typeof exitCodes {
  if (skipped.length > 0 && state !== 'cancelled') return 'degraded'
  return state === 'done' ? 'ok' : 'failed'
}

/** Starts a repair and shows its progress until it ends or the user presses Ctrl-C. */
async function repairNode(
  entry: AnnealClient,
  { connection, options, terminal, isRedrawn }: RepairCommand,
  scope: RunScope
) {
  const client = clientForJob({ connection }, entry)
  const id = await client.startRepair({
    mode: scope.full ? 'full' : 'incremental',
    dryRun: options.dryRun === true,
    ...(options.explain && { explain: true }),
    partitions: scope.partition
  })
  const interruption = new AbortController()
  const interrupt = () => interruption.abort()
  process.once('SIGINT', interrupt)
  const last = await followRepair(client, id, interruption.signal, (run, rate, isLineDue) => {
    const isOver = run.state !== 'running'
    if (isRedrawn) {
      void terminal.out(`${clearLine}${isOver ? '' : showRepairBar(run, rate, terminal.columns)}`)
    } else if (options.watch && (isOver || isLineDue)) {
      terminal.err(`${showRepairProgress(run, rate)}\n`)
    }
  }).finally(() => process.off('SIGINT', interrupt))
  if (last.state !== 'running') return last
  if (isRedrawn) await terminal.out('\n')
  const cancel = `anneal repair cancel ${id} --node ${client.nodes.join()}`
  throw failedExit(`the repair continues; \`${cancel}\` stops it`)
}
