import { useState } from 'preact/hooks'
import type { RepairRunStatus } from '../../../client/gen/admin-types.ts'
import { sleep } from '../../../client/sleep.ts'
import { messageOf } from '../../../core/errors.ts'
import { amount, capitalized, showSize } from '../../../core/wording.ts'
import { nodeClient } from '../api/call-node.ts'
import { Card } from '../components/card.tsx'
import { DataLink } from '../components/links.tsx'
import { DataTable, TableRow } from '../components/table.tsx'
import { Note, ViewError } from '../components/text.tsx'
import { countText } from '../format.ts'
import { MerkleTree } from './merkle-tree.tsx'

type Explanation = NonNullable<RepairRunStatus['explanation']>

const pollMs = 250

/** Runs a repair on the connected node, and draws how it has descended the Merkle trees. */
export function DescentCard({ nodeId }: { nodeId: string }) {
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
        {nodeId} compares the root hash of each of its partitions with the other replicas, and
        descends only where the hashes differ. Starting that needs the role admin.
      </Note>
      <ViewError text={error} />
      {run?.explanation && <Descent key={run.id} run={run} explanation={run.explanation} />}
    </Card>
  )
}

function Descent({ run, explanation }: { run: RepairRunStatus; explanation: Explanation }) {
  const { levels, trees, keys } = explanation
  const [selected, select] = useState(0)
  const tree = trees[selected]
  const keysOfTree = keys.filter(
    ({ partition, from, to }) => partition === tree?.partition && [from, to].includes(tree.peer)
  )
  return (
    <>
      <p id="descent-summary" role="status">
        {summaryOf(run, explanation)}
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
          <MerkleTree differing={tree} />
        </>
      )}
      <div class="columns">
        <DataTable head={['Hashes of all trees', 'Compared', 'Different']}>
          {levels.map(({ level, compared, different }) => (
            <TableRow cells={[capitalized(level), countText(compared), countText(different)]} />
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
    </>
  )
}

function summaryOf(run: RepairRunStatus, { everything }: Explanation): string {
  if (run.state === 'running') return `Comparing: ${Math.floor(run.progress * 100)} %`
  if (run.state !== 'done') return `The comparison has not finished: ${run.reason ?? run.state}.`
  if (run.partitions.total === 0)
    return 'This node shares none of these partitions with a reachable replica. Open the dashboard of one of their replicas.'
  const found = `${run.dryRun ? 'Found' : 'Repaired'} ${amount(run.differences, 'difference')}`
  const cost = `${showSize(run.indexBytes + run.dataBytes)} in ${amount(run.roundTrips, 'round trip')}`
  const skipped = run.skipped.length > 0 ? ` Not reached: ${run.skipped.join(', ')}.` : ''
  return `${found} among ${countText(run.keysCompared)} compared rows, with ${cost}. Sending them all would take about ${showSize(everything.bytes)}.${skipped}`
}
