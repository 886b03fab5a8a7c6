import type { KeyStatus } from '../../../client/gen/admin-types.ts'
import { sortedByKey } from '../../../core/order.ts'
import { names, namesThat, showSize, showVector, showWrites } from '../../../core/wording.ts'
import { Mark, type MarkProps } from '../components/mark.tsx'
import { DataTable, ScrollRegion, TableRow } from '../components/table.tsx'
import { Note } from '../components/text.tsx'
import { shortEtag, timeText } from '../format.ts'

type ReplicaJson = KeyStatus['replicas'][number]

/** Shows which versions of a key each replica holds. */
export function KeyReplicas(props: { inspection: KeyStatus; isDocument: boolean }) {
  const { partition, leaf, replicas } = props.inspection
  const etags = new Set(replicas.flatMap(({ versions }) => versions.map(({ etag }) => etag)))
  // Revisions differ in their last digits, so they are shown whole.
  const areRevisions = replicas.some(({ versions }) => versions[0]?.ballot !== undefined)
  const missed = nodesIn('unreachable', replicas)
  return (
    <>
      <p>
        <Mark {...verdictOn(replicas)} />
        {missed.length > 0 &&
          missed.length < replicas.length &&
          ` ${names(missed)} could not be reached.`}
      </p>
      <ScrollRegion aria-label="Replicas">
        <DataTable isWide head={['Version', ...replicas.map(({ node }) => node)]}>
          <TableRow
            cells={[
              'State',
              ...replicas.map((replica) => <Mark {...stateOf(replica, props.isDocument)} />)
            ]}
          />
          {[...etags].sort().map((etag) => (
            <TableRow
              key={etag}
              cells={[
                <code title={etag}>{shortEtag(etag)}</code>,
                ...replicas.map((replica) => <HeldVersion replica={replica} etag={etag} />)
              ]}
            />
          ))}
        </DataTable>
      </ScrollRegion>
      {!areRevisions && etags.size > 0 && <VersionVectors replicas={replicas} />}
      <Note>
        Partition {partition}, leaf {leaf}. A read may have repaired the replicas since they were
        inspected.
      </Note>
    </>
  )
}

/** Shows the dot and the version vector of each version. */
function VersionVectors({ replicas }: { replicas: readonly ReplicaJson[] }) {
  const byEtag = new Map(replicas.flatMap(({ versions }) => versions).map((one) => [one.etag, one]))
  return (
    <ScrollRegion id="vectors" aria-label="Version vectors">
      <DataTable isWide head={['Version', 'Is the write', 'And replaces (version vector)']}>
        {sortedByKey(byEtag).map(([etag, { write, supersedes }]) => (
          <TableRow
            key={etag}
            cells={[
              <code title={etag}>{shortEtag(etag)}</code>,
              showWrites(write.node, write.counter),
              showVector(supersedes)
            ]}
          />
        ))}
      </DataTable>
    </ScrollRegion>
  )
}

function verdictOn(replicas: readonly ReplicaJson[]): MarkProps {
  const reached = replicas.filter(({ state }) => state !== 'unreachable')
  const isAllReached = reached.length === replicas.length
  const damaged = nodesIn('damaged', replicas)
  if (reached.length === 0) return { tone: 'bad', text: 'No replica could be reached.' }
  if (damaged.length > 0) return { tone: 'bad', text: `The key is damaged on ${names(damaged)}.` }
  if (reached.every(({ state }) => state === 'missing')) {
    return { tone: 'idle', text: `No ${isAllReached ? '' : 'reachable '}replica holds the key.` }
  }
  const contents = new Set(reached.map(({ state, digest }) => `${state} ${digest}`))
  if (contents.size > 1) return { tone: 'bad', text: 'The replicas differ.' }
  if (isAllReached) return { tone: 'good', text: 'The replicas are equal.' }
  return reached.length === 1
    ? { tone: 'warn', text: 'Only one replica has answered.' }
    : { tone: 'good', text: 'The reachable replicas are equal.' }
}

/** Words the outcome of a repair, given the state of the replicas after it. */
export function repairOutcomeOf({ replicas }: KeyStatus): string {
  const { tone, text } = verdictOn(replicas)
  const missed = nodesIn('unreachable', replicas)
  if (missed.length > 0) return `${namesThat(missed, 'was', 'were')} not reached. ${text}`
  return tone === 'good' ? 'The key was repaired.' : `The key was not repaired. ${text}`
}

function nodesIn(wanted: ReplicaJson['state'], replicas: readonly ReplicaJson[]): string[] {
  return replicas.filter(({ state }) => state === wanted).map(({ node }) => node)
}

function stateOf({ state, versions }: ReplicaJson, isDocument: boolean): MarkProps {
  if (state !== 'ok') return { tone: state === 'unreachable' ? 'idle' : 'bad', text: state }
  const live = versions.filter(({ tombstone }) => !tombstone).length
  if (live <= 1) return { tone: 'good', text: live === 1 ? 'one value' : 'deleted' }
  return isDocument
    ? { tone: 'good', text: `${live} versions that merge` }
    : { tone: 'warn', text: `${live} siblings` }
}

function HeldVersion({ replica, etag }: { replica: ReplicaJson; etag: string }) {
  if (replica.state === 'unreachable' || replica.state === 'damaged') return '?'
  const version = replica.versions.find((each) => each.etag === etag)
  if (version === undefined) return <Mark tone="bad" text="lacks it" />
  const { tombstone, bytes, lastModified, expires, dot, ballot } = version
  return (
    <span title={dot}>
      {tombstone ? 'deleted' : showSize(bytes)}
      <small> {timeText(lastModified)}</small>
      {ballot !== undefined && <small> ballot {ballot}</small>}
      {expires !== null && <small> expires {timeText(expires)}</small>}
    </span>
  )
}
