import { hasCode } from '../client/client-error.ts'
import type { AnnealClient, QuarantineEntry } from '../client/index.ts'
import { idsOf } from '../core/lists.ts'
import { showSize } from '../core/wording.ts'
import { addCommand, type CliCommand, type Invocation } from './common/command.ts'
import { CliExit, exitCodes, failedExit, usageExit } from './common/exit.ts'
import { printable } from './common/format.ts'
import {
  askDataHolders,
  exitIfDegraded,
  isDegraded,
  type MemberReply,
  repliesDocument,
  replyTable
} from './connection/data-holders.ts'

const actions = [
  {
    name: 'restore',
    done: 'restored',
    summary: 'store quarantined versions again, as new writes',
    laterStep:
      'once all can be reached, drop their copies of the restored versions; do not restore them twice'
  },
  {
    name: 'drop',
    done: 'dropped',
    summary: 'delete quarantined versions permanently on all nodes',
    laterStep: 'repeat this once all can be reached'
  }
] as const

/** Errors that concern a single version. The command continues with the others. */
const versionErrors = [
  'precondition_failed',
  'bad_request',
  'too_many_siblings',
  'not_found'
] as const
const exampleId = '0123456789abcdef0123456789abcdef'

type Selection = Invocation<{ readonly all?: boolean; readonly from?: string }>
type Version = QuarantineEntry & {
  readonly holders: { readonly id: string; readonly client: AnnealClient }[]
}

export function registerQuarantine(program: CliCommand): void {
  const quarantine = addCommand(program, 'quarantine', {
    summary: 'list, restore or drop resurrected versions',
    details:
      'A node quarantines a version that reappears after all replicas have deleted it. The exit code is 3 if a member is down.',
    examples: ['quarantine', `quarantine restore ${exampleId}`]
  })
  quarantine.clusterAction(list)
  for (const action of actions) {
    const { name, summary } = action
    const examples = [`quarantine ${name} ${exampleId}`, `quarantine ${name} --from n3`]
    addCommand(quarantine, name, { summary, examples })
      .argument('[ids...]', 'ids from `anneal quarantine`')
      .option('--all', 'select all versions')
      .option('--from <node>', 'select the versions that came from this node')
      .clusterAction((selection: Selection, ...ids) => apply(action, selection, ids))
  }
}

async function list(invocation: Invocation): Promise<void> {
  const replies = await askDataHolders(invocation, (member) => member.quarantine())
  await invocation.print(repliesDocument(replies, 'entries'), (paint) => {
    const rows = versionsOf(replies).map((version) => [
      version.id,
      `${version.bucket}/${version.key}`,
      version.from,
      idsOf(version.holders).join(', '),
      version.since,
      version.tombstone ? 'deleted' : showSize(version.bytes)
    ])
    const head = ['id', 'key', 'came from', 'kept by', 'since', 'value']
    return replyTable(head, rows, replies, paint) || 'nothing is in quarantine\n'
  })
  exitIfDegraded(replies)
}

async function apply(
  { name, done, laterStep }: (typeof actions)[number],
  selection: Selection,
  ids: readonly string[]
): Promise<void> {
  const { options, terminal, print } = selection
  const isBulk = options.all === true || options.from !== undefined
  const hasIds = ids.length > 0
  if (isBulk === hasIds) {
    throw usageExit('select versions either by id, or with --all or --from')
  }
  const replies = await askDataHolders(selection, (member) => member.quarantine())
  const selected = versionsOf(replies).filter(({ id, from }) =>
    isBulk ? options.from === undefined || options.from === from : ids.includes(id)
  )
  const missing = ids.find((id) => !selected.some((version) => version.id === id))
  if (missing !== undefined) {
    throw failedExit(`no reachable node has ${printable(missing)} in quarantine`)
  }
  const versions = []
  const refusals = []
  for (const { id, holders } of selected) {
    try {
      // One holder restores the version and the others drop their copies.
      for (const [index, holder] of holders.entries()) {
        if (name === 'restore' && index === 0) await holder.client.restoreQuarantined(id)
        else
          await holder.client.dropQuarantined(id).catch((thrown) => {
            if (!hasCode(thrown, 'not_found')) throw thrown
          })
      }
      versions.push({ id, nodes: idsOf(holders) })
      if (!options.json) await terminal.out(`${done} ${id}\n`)
    } catch (thrown) {
      if (!hasCode(thrown, ...versionErrors)) throw thrown
      refusals.push(thrown.message)
    }
  }
  await print({ done, versions }, () => (selected.length === 0 ? `nothing to ${name}\n` : ''))
  if (refusals.length > 0) throw failedExit(refusals.join('\n'))
  const silent = replies.filter(({ answer }) => answer === null).map(({ member }) => member.id)
  if (silent.length === 0) return
  const problem = `${silent.join(', ')} did not answer, and may have more to ${name}`
  const exitCode = isDegraded(replies) ? exitCodes.degraded : exitCodes.failed
  throw new CliExit(exitCode, `${problem}: ${laterStep}`)
}

/** Lists each version once, with the members that hold it. */
function versionsOf(replies: readonly MemberReply<readonly QuarantineEntry[]>[]): Version[] {
  const versions = new Map<string, Version>()
  for (const reply of replies) {
    if (reply.failure !== null) continue
    for (const entry of reply.answer) {
      const version = versions.getOrInsertComputed(entry.id, () => ({ ...entry, holders: [] }))
      version.holders.push({ id: reply.member.id, client: reply.client })
    }
  }
  return [...versions.values()]
}
