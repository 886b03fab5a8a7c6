import type { KeyStatus } from '../client/index.ts'
import { sortedByKey } from '../core/order.ts'
import { amount, showVector, showWrites } from '../core/wording.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import { CliExit, exitCodes } from './common/exit.ts'
import { printable, table } from './common/format.ts'
import type { Paint } from './common/terminal.ts'

type Replica = KeyStatus['replicas'][number]

export function registerKey(program: CliCommand): void {
  addCommand(program, 'key', {
    summary: 'show the versions of a key on every replica',
    details: 'The exit code is 3 if a replica is unreachable.',
    examples: ['key users ada']
  })
    .keyArguments()
    .clusterAction(async ({ client, print }, bucket, key) => {
      const status = await client.key(bucket, key)
      await print({ bucket, key, ...status }, (paint) =>
        formatKey(`${bucket}/${key}`, status, paint)
      )
      const isPartial = status.replicas.some((replica) => replica.state === 'unreachable')
      if (isPartial) throw new CliExit(exitCodes.degraded)
    })
}

function formatKey(name: string, { partition, leaf, replicas }: KeyStatus, paint: Paint): string {
  const etags = new Set(replicas.flatMap(({ versions }) => versions ?? []).map(({ etag }) => etag))
  const states = replicas.map(({ state }) =>
    paint(state === 'ok' ? 'good' : 'bad', printable(state))
  )
  const rows = [
    ['state', ...states],
    ['digest', ...replicas.map(({ digest }) => printable((digest ?? '-').slice(0, 16)))],
    ...[...etags].sort().map((etag) => [printable(etag), ...replicas.map((one) => cell(one, etag))])
  ]
  const head = ['', ...replicas.map(({ node }) => printable(node))]
  const heading = `${printable(name)}: partition ${partition}, leaf ${leaf}`
  return `${heading}\n\n${table(head, rows)}\n${showVectors(replicas)}${showIntents(replicas)}${verdict(replicas)}\n`
}

/** Shows the dot and the version vector of each version. Ballots order the versions of a consistent key instead. */
function showVectors(replicas: readonly Replica[]): string {
  const all = replicas.flatMap(({ versions }) => versions ?? [])
  const byEtag = new Map(
    all.filter(({ ballot }) => ballot === undefined).map((one) => [one.etag, one])
  )
  const rows = sortedByKey(byEtag).map(([etag, { write, supersedes }]) =>
    [etag, showWrites(write.node, write.counter), showVector(supersedes)].map(printable)
  )
  return rows.length === 0 ? '' : `${table(['version', 'is the write', 'and replaces'], rows)}\n`
}

/** Shows the locks of atomic writes that the replicas have. */
function showIntents(replicas: readonly Replica[]): string {
  const lines = replicas.flatMap(({ node, versions }) => {
    const intent = versions?.[0]?.intent
    if (intent === undefined) return []
    const { anchor, otherKeys, committed, op, bytes, since } = intent
    const what = op === 'put' ? `put ${amount(bytes, 'byte')}` : op
    const decision = committed
      ? 'It has committed'
      : `Its anchor ${JSON.stringify(anchor)} decides whether it commits`
    const names = otherKeys.map((key) => JSON.stringify(key)).join(', ')
    const others = names === '' ? '' : `, and it has also locked ${names}`
    return printable(
      `${node} has an intent to ${what}, from an atomic write at ${since}. ${decision}${others}.`
    )
  })
  if (lines.length === 0) return ''
  return `${lines.join('\n')}\nThe next command on the key resolves the intent, or else a sweep within seconds.\n\n`
}

function cell({ versions }: Replica, etag: string): string {
  const version = versions?.find((candidate) => candidate.etag === etag)
  if (version === undefined) return '-'
  const content = version.tombstone ? 'deleted' : amount(version.bytes, 'byte')
  const expiry = version.expires ? `, expires ${version.expires}` : ''
  const ballot = version.ballot === undefined ? '' : `, ballot ${version.ballot}`
  return printable(`${content}, ${version.lastModified}${expiry}${ballot}`)
}

function verdict(replicas: readonly Replica[]): string {
  const reached = replicas.filter(({ state }) => state !== 'unreachable')
  const missed = replicas.length - reached.length
  const others = missed === 0 ? '' : `; ${missed} could not be reached`
  if (reached.every(({ state }) => state === 'missing')) return `no replica holds the key${others}`
  if (new Set(reached.map(({ state, digest }) => `${state} ${digest ?? ''}`)).size === 1) {
    return `${missed === 0 ? 'all' : reached.length} replicas are equal${others}`
  }
  return reached.some(({ versions }) => versions?.some(({ tombstone }) => !tombstone))
    ? `the replicas differ; the next repair makes them equal, and a read may do so sooner${others}`
    : `the key is deleted, and the replicas differ only in tombstones${others}`
}
