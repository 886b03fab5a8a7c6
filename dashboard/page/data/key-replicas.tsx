import type { KeyStatus } from '../../../client/gen/admin-types.ts'
import { sortedByKey } from '../../../core/order.ts'
import { amount, showSize, showVector, showWrites } from '../../../core/wording.ts'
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
  const missed = replicas.filter(({ state }) => state === 'unreachable').length
  return (
    <>
      <p>
        <Mark {...verdictOn(replicas)} />
        {missed > 0 && ` ${amount(missed, 'replica')} could not be reached.`}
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
                <code title={etag}>{areRevisions ? etag : shortEtag(etag)}</code>,
                ...replicas.map((replica) => <HeldVersion replica={replica} etag={etag} />)
              ]}
            />
          ))}
        </DataTable>
      </ScrollRegion>
      {!areRevisions && etags.size > 0 && <VersionVectors replicas={replicas} />}
      <Note>
        Partition {partition}, leaf {leaf}. The table shows the replicas before the value was read.
        The read may have repaired them.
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
  if (reached.every(({ state }) => state === 'missing')) {
    return { tone: 'idle', text: 'No replica holds the key.' }
  }
  const contents = new Set(reached.map(({ state, digest }) => `${state} ${digest}`))
  if (contents.size > 1) return { tone: 'bad', text: 'The replicas differ.' }
  const subject = reached.length === replicas.length ? 'The replicas' : 'The reachable replicas'
  return { tone: 'good', text: `${subject} are equal.` }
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
  if (replica.state === 'unreachable') return '?'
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
