import type { ChangeRequest, ChangeStep } from '../../client/index.ts'
import { replicasMax } from '../../core/limits.ts'
import type { ReplicaRequest } from '../../ring/replication.ts'
import {
  addCommand,
  type CliCommand,
  type CommandHelp,
  type Invocation
} from '../common/command.ts'
import { usageExit } from '../common/exit.ts'
import { wholeNumber } from '../common/options.ts'
import { changeNow } from './change-now.ts'
import { nodeCommand, showSteps, showWarnings } from './wording.ts'

interface StagingOptions {
  readonly now?: boolean
  readonly force?: boolean
  readonly zone?: string
  readonly region?: string
  readonly weight?: number
  readonly peer?: string
}

type ToRequest = (args: readonly string[], options: StagingOptions) => ChangeRequest

const helps = {
  join: {
    summary: 'stage new members',
    details: 'Start each node first, with the seeds and the secret of the cluster.',
    examples: ['node join n4 n5', 'node join n4 --now']
  },
  leave: {
    summary: 'stage the decommissioning of running members',
    details:
      'A member hands over its rows. Keep it running until `anneal node status` no longer lists it; --now waits for that. It can join again later.',
    examples: ['node leave n2', 'node leave n2 --now']
  },
  remove: {
    summary: 'stage the removal of dead members',
    details:
      'The other replicas restore the copies. The id of a removed node can never be used again. If too few replicas are left, the removal needs --force and can lose data.',
    examples: ['node remove n3', 'node remove n2 n3 --force']
  },
  replace: {
    summary: 'stage a new node in the place of a member',
    details:
      'The new node takes exactly the partitions of the old one. The old node is removed permanently if it is down at the commit; otherwise it leaves. The new host may have another number of processes than the old one.',
    examples: ['node replace n1 n6']
  },
  set: {
    summary: 'stage another zone or weight for a member, name its region, or move it',
    details:
      'In a cluster without regions, --region names the region of all members, and moves no row. A new peer address takes effect at once: stop the node first, and ask another member. If you ask the moved node itself, with --force, it leaves its cluster permanently and forms a separate one. That is meant for copies.',
    examples: [
      'node set n5 --zone b --weight 2',
      'node set n1 --region eu',
      'node set n5 --peer 10.0.0.9:9801'
    ]
  },
  replicas: {
    summary: 'stage another number of replicas, or add or retire a region',
    details:
      'A change adds or retires one region. Stage the joins or leaves of its nodes too. A region that is not listed keeps its number.',
    examples: ['node replicas 5', 'node replicas eu=3,us=3', 'node replicas eu=0']
  }
} satisfies Record<string, CommandHelp>

/** Adds the commands that stage a step: `join`, `leave`, `remove`, `replace`, `set` and `replicas`. */
export function registerStaging(node: CliCommand): void {
  const add = (name: keyof typeof helps) => addCommand(node, name, helps[name])
  const stages = (command: CliCommand, toRequest: ToRequest, force = 'with --now') => {
    command
      .option(
        '--now',
        'commit this step and wait for the end of the change; refused while others are staged'
      )
      .option('--force', `accept the warnings of the plan, ${force}`)
    command.clusterAction<StagingOptions>((invocation, ...args) =>
      stage(invocation, toRequest(args, invocation.options))
    )
  }
  stages(add('join').argument('<id...>', 'nodes or hosts that are waiting to join'), (join) => ({
    join
  }))
  stages(add('leave').argument('<id...>', 'running members or hosts'), (leave) => ({ leave }))
  stages(
    add('remove').argument('<id...>', 'dead members or hosts'),
    (remove, { force }) => ({ remove, force }),
    'even if data may be lost'
  )
  const replace = add('replace')
    .argument('<old>', 'a member or host, running or dead')
    .argument('<new>', 'a node or host that is waiting to join')
  stages(replace, ([old = '', by = '']) => ({ replace: { [old]: by } }))
  const set = add('set')
    .argument('<id>', 'a member or host')
    .option('--zone <zone>', 'its zone')
    .option('--region <region>', 'the name of its region')
    .option('--weight <weight>', 'its capacity relative to the others', wholeNumber(1, 1000))
    .option(
      '--peer <address>',
      'its new peer address, as host:port; for a host, that of its first process'
    )
  stages(set, setRequest, 'with --now; with --peer, separate a copy from its cluster')
  const replicas = add('replicas').argument(
    '<count>',
    'copies of each key; with regions, in each region, or as REGION=COUNT,...',
    parseReplicas
  )
  stages(replicas, () => ({ replicas: replicas.processedArgs[0] }))
}

function parseReplicas(text: string): ReplicaRequest {
  if (!text.includes('=')) return wholeNumber(1, replicasMax)(text)
  const entries = text.split(',').map((entry) => {
    const [region, ...count] = entry.split('=')
    return [region, wholeNumber(0, replicasMax)(count.join('='))]
  })
  return Object.fromEntries(entries)
}

function setRequest([id = '']: readonly string[], options: StagingOptions): ChangeRequest {
  const { zone, region, weight, peer, force } = options
  const isStaged = (zone ?? region ?? weight) !== undefined
  if (peer !== undefined) {
    if (!isStaged) return { set: { [id]: { peer } }, force }
    throw usageExit('--peer takes effect at once; set --zone, --region and --weight separately')
  }
  if (!isStaged) {
    throw usageExit('there is nothing to set; add --zone, --region, --weight or --peer')
  }
  return { set: { [id]: { zone, region, weight } } }
}

async function stage(invocation: Invocation<StagingOptions>, request: ChangeRequest) {
  const { client, options, print } = invocation
  if (options.peer !== undefined) {
    const moved = `${Object.keys(request.set ?? {})} is now at ${options.peer}; this needs no commit\n`
    return print({ staged: await client.stageChange(request) }, () => moved)
  }
  if (options.now) return changeNow(invocation, request)
  if (options.force && !request.force) {
    const advice = 'add --now, or pass it to `anneal node commit`'
    throw usageExit(`--force applies to a commit; ${advice}`)
  }
  const staged = await client.stageChange(request)
  const isOwn = (step: ChangeStep) =>
    step.action === 'set'
      ? (step.node ?? '') in (request.set ?? {})
      : step.action === 'replicas' && 'replicas' in request
  if ((request.set ?? request.replicas) !== undefined && !staged.some(isOwn)) {
    invocation.terminal.err('anneal: the cluster already has this setting\n')
  }
  const steps = `staged: ${showSteps(staged) || 'nothing'}\n`
  if (!request.force) {
    const next = `next: ${nodeCommand('plan', options)}, then ${nodeCommand('commit', options)}\n`
    return print({ staged }, () => steps + (staged.length === 0 ? '' : next))
  }
  const { warnings } = await client.planChange()
  const next = `next: ${nodeCommand('commit', options)}, or ${nodeCommand('discard', options)}\n`
  await print({ staged, warnings }, (paint) => steps + showWarnings({ warnings }, paint) + next)
}
