import { useState } from 'preact/hooks'
import type { RepairRunStatus } from '../../../client/gen/admin-types.ts'
import { sleep } from '../../../client/sleep.ts'
import { messageOf } from '../../../core/errors.ts'
import { amount, capitalized, showCount, showSize } from '../../../core/wording.ts'
import { nodeClient } from '../api/call-node.ts'
import { Card } from '../components/card.tsx'
import { DataLink } from '../components/links.tsx'
import { DataTable, TableRow } from '../components/table.tsx'
import { Note, ViewError } from '../components/text.tsx'
import { timeText } from '../format.ts'
import { MerkleTree } from './merkle-tree.tsx'
import type { NodeSession } from './sessions-card.tsx'

type Explanation = NonNullable<NodeSession['descent']>

const pollMs = 250

/** Draws how the `latest` session that found differences has descended the Merkle trees, or how a repair that the user starts here does. */
export function DescentCard({
  nodeId,
  latest
}: {
  nodeId: string
  latest: NodeSession | null | undefined
}) {
  const [partition, setPartition] = useState('')
  const [run, setRun] = useState<RepairRunStatus | null>(null)
  const [error, setError] = useState('')
  const isRunning = run?.state === 'running'

  async function start(dryRun: boolean): Promise<void> {
    const client = nodeClient()
    const partitions = partition === '' ? undefined : [Number(partition)]
    setError('')
    try {
      const id = await client.startRepair({ explain: true, dryRun, partitions })
      for (;;) {
        const latest = await client.repairRun(id)
        setRun(latest)
        if (latest.state !== 'running') return
        await sleep(pollMs)
      }
    } catch (thrown) {
      setRun(null)
      setError(messageOf(thrown))
    }
  }

  const controls = (
    <div class="actions" data-needs="admin">
      <input
        id="descent-partition"
        type="number"
        min={0}
        placeholder="All partitions"
        aria-label="Partition"
        onInput={({ currentTarget }) => setPartition(currentTarget.value)}
      />
      <button type="button" id="descent-compare" disabled={isRunning} onClick={() => start(true)}>
        Compare
      </button>
      <button type="button" id="descent-repair" disabled={isRunning} onClick={() => start(false)}>
        Compare and repair
      </button>
    </div>
  )
  return (
    <Card id="descent" heading="Merkle trees" aside={controls}>
      <Note>
        Two replicas compare the root hash of each partition, and descend only where the hashes
        differ. <span data-needs="admin">The buttons start a comparison on {nodeId}.</span>
      </Note>
      <ViewError text={error} />
      <NewestDescent run={run} latest={latest} />
    </Card>
  )
}

function NewestDescent({
  run,
  latest
}: {
  run: RepairRunStatus | null
  latest: NodeSession | null | undefined
}) {
  const isRunOlder = run?.finishedAt && latest && run.finishedAt < latest.startedAt
  if (run?.explanation && !isRunOlder) {
    const { id, explanation } = run
    return <Descent key={id} summary={summaryOf(run, explanation)} explanation={explanation} />
  }
  if (latest?.descent) {
    const { node, peer, startedAt, descent } = latest
    const summary = `${node} and ${peer} at ${timeText(startedAt)}: found ${findingsOf(latest, descent)}`
    return <Descent key={startedAt} summary={summary} explanation={descent} />
  }
  // The sessions are not loaded yet.
  if (latest === undefined) return null
  return (
    <>
      <p id="descent-summary">No recent session has found a difference, so no path is marked.</p>
      <MerkleTree differing={null} />
    </>
  )
}

function Descent({ summary, explanation }: { summary: string; explanation: Explanation }) {
  const { levels, trees, keys } = explanation
  const [selected, select] = useState(0)
  const tree = trees[selected]
  const keysOfTree = keys.filter(
    ({ partition, from, to }) => partition === tree?.partition && [from, to].includes(tree.peer)
  )
  const differing = (name: string) => levels.find(({ level }) => level === name)?.different ?? 0
  // A root is counted in each pass in which it differs, so fewer trees may be missing.
  const treesLeftOut = differing('roots') - trees.length
  const keysLeftOut = differing('rows') - keys.length
  return (
    <>
      <p id="descent-summary" role="status">
        {summary}
      </p>
      {tree && (
        <>
          <select
            aria-label="The tree to draw"
            onChange={({ currentTarget }) => select(currentTarget.selectedIndex)}
          >
            {trees.map(({ partition, peer }) => (
              <option>
                Partition {partition}, compared with {peer}
              </option>
            ))}
          </select>
          {treesLeftOut > 0 && (
            <Note>
              The list has {amount(trees.length, 'tree')}, and leaves out up to{' '}
              {showCount(treesLeftOut)} more whose roots differed.
            </Note>
          )}
          <MerkleTree differing={tree} />
        </>
      )}
      <div class="columns">
        <DataTable head={['Hashes of all trees', 'Compared', 'Different']}>
          {levels.map(({ level, compared, different }) => (
            <TableRow cells={[capitalized(level), showCount(compared), showCount(different)]} />
          ))}
        </DataTable>
        {keysOfTree.length > 0 && (
          <DataTable head={['Key in this tree', 'Leaf', 'Direction']}>
            {keysOfTree.map(({ bucket, key, leaf, from, to }) => (
              <TableRow
                cells={[
                  bucket === null || key === null ? (
                    'Not fetched yet'
                  ) : (
                    <DataLink bucket={bucket} keyName={key} />
                  ),
                  leaf,
                  `${from} → ${to}`
                ]}
              />
            ))}
          </DataTable>
        )}
      </div>
      {keysLeftOut > 0 && (
        <Note>
          The keys of {amount(keysLeftOut, 'difference')} are not named, so a tree may have more
          keys than it shows.
        </Note>
      )}
    </>
  )
}

function summaryOf(run: RepairRunStatus, explanation: Explanation): string {
  if (run.state === 'running')
    return `Comparing: ${Math.floor(run.progress * 100)} %${run.reason ? ` (${run.reason})` : ''}`
  if (run.state !== 'done') return `The comparison has not finished: ${run.reason ?? run.state}.`
  if (run.partitions.total === 0)
    return 'This node shares none of these partitions with a reachable replica. Open the dashboard of one of their replicas.'
  const skipped = run.skipped.length > 0 ? ` Not reached: ${run.skipped.join(', ')}.` : ''
  const refused = run.refused > 0 ? ` Not repaired: ${amount(run.refused, 'refused row')}.` : ''
  const verb = run.dryRun || run.refused > 0 ? 'Found' : 'Repaired'
  return `${verb} ${findingsOf(run, explanation)}${refused}${skipped}`
}

function findingsOf(work: RepairRunStatus | NodeSession, { everything }: Explanation): string {
  const cost = `${showSize(work.indexBytes + work.dataBytes)} in ${amount(work.roundTrips, 'round trip')}`
  return `${amount(work.differences, 'difference')} among ${showCount(work.keysCompared)} compared rows, with ${cost}. Sending them all would take about ${showSize(everything.bytes)}.`
}
