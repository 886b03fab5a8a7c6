import { useState } from 'preact/hooks'
import type { RingStatus } from '../../../client/gen/admin-types.ts'
import { sumOf } from '../../../core/lists.ts'
import { showCount } from '../../../core/wording.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { nodeClient } from '../api/call-node.ts'
import { Card } from '../components/card.tsx'
import { NameInput } from '../components/name-input.tsx'
import { DataTable, ScrollRegion, TableRow } from '../components/table.tsx'
import { Note, ViewError } from '../components/text.tsx'
import { commaList, percentText } from '../format.ts'
import { usePolled } from '../hooks/use-polled.ts'
import {
  colourAt,
  colourCount,
  groupByHost,
  isClusterMember,
  type NodeGroup
} from '../host-groups.ts'
import { printableAddress } from '../printable-name.ts'
import { TokenRing } from './token-ring.tsx'

type Partitions = RingStatus['partitions']

/** The ring is also loaded whenever its epoch changes. */
const reloadMs = 60_000
/** The table of token ranges has this many partitions on each side of the selected one. */
const neighbours = 2

const linkTo = (parameters: Record<string, string>) => `#ring?${new URLSearchParams(parameters)}`

/** Shows the ring. The parameters of the URL select a `partition`, or the place of a `bucket` and `key`. */
export function RingView({
  snapshot,
  parameters
}: {
  snapshot: ClusterSnapshot
  parameters: URLSearchParams
}) {
  const [bucket, key] = [parameters.get('bucket') ?? '', parameters.get('key') ?? '']
  const { epoch } = snapshot.nodes.find(({ id }) => id === snapshot.state.node) ?? {}
  const polling = { isEnabled: true, intervalMs: reloadMs }
  const ring = usePolled(() => nodeClient().ring(), { ...polling, reloadOn: epoch })
  const address = JSON.stringify([bucket, key])
  const lookup = usePolled(
    async () => ({ address, ...(await nodeClient().key(bucket, key, { local: true })) }),
    {
      ...polling,
      isEnabled: bucket !== '' && key !== '',
      reloadOn: address
    }
  )
  const [chosenHost, chooseHost] = useState('')
  if (ring.data === null) return <ViewError text={ring.error} />

  const { partitions } = ring.data
  const found = lookup.data?.address === address ? lookup.data : null
  const selected = partitions[found?.partition ?? Number(parameters.get('partition'))]?.id ?? 0
  const { replicas = [] } = partitions[selected] ?? {}
  const hosts = groupByHost(snapshot.nodes.filter(isClusterMember))
  const colours = coloursOf(hosts, chosenHost, replicas)
  return (
    <div class="columns">
      <Card id="ring" heading="Token ring">
        <TokenRing
          partitions={partitions}
          colours={colours}
          selected={selected}
          token={found?.token}
          onSelect={(partition) => location.assign(linkTo({ partition: `${partition}` }))}
        />
      </Card>
      <div class="view">
        <Card id="ranges" heading="Token ranges">
          <KeyForm key={address} bucket={bucket} keyName={key} />
          <ViewError text={lookup.error} />
          <p id="key-place" role="status">
            {found
              ? `${printableAddress({ bucket, key })} has the token ${found.token}. It lies in partition ${selected}, whose replicas are ${commaList(...replicas)}.`
              : 'A key is hashed to a token. Each partition is an equal range of tokens.'}
          </p>
          <RangeTable partitions={partitions} selected={selected} colours={colours} />
        </Card>
        <OwnersCard
          hosts={hosts}
          partitions={partitions}
          colours={colours}
          chosenHost={chosenHost}
          onChoose={chooseHost}
        />
      </div>
    </div>
  )
}

/** Returns the colours by node id. If there are more hosts than colours, only the hosts of `replicas` get one. */
function coloursOf(
  hosts: NodeGroup[],
  chosenHost: string,
  replicas: readonly string[]
): Map<string, string> {
  const chosen = hosts.filter(({ name }) => name === chosenHost)
  const holders = hosts.filter(({ nodes }) => nodes.some(({ id }) => replicas.includes(id)))
  const hasEnough = hosts.length <= colourCount
  const shown = chosen.length > 0 ? chosen : hasEnough ? hosts : holders
  const order = hasEnough ? hosts : shown
  return new Map(
    shown.flatMap((host) => host.nodes.map(({ id }) => [id, colourAt(order.indexOf(host))]))
  )
}

function KeyForm({ bucket, keyName }: { bucket: string; keyName: string }) {
  const [entry, setEntry] = useState({ bucket, key: keyName })
  function submit(event: SubmitEvent): void {
    event.preventDefault()
    location.assign(linkTo(entry))
  }
  return (
    <form class="fields" autocomplete="off" aria-label="Locate a key" onSubmit={submit}>
      <NameInput
        label="Bucket"
        id="ring-bucket"
        required
        value={entry.bucket}
        onText={(bucket) => setEntry({ ...entry, bucket })}
      />
      <NameInput
        label="Key"
        id="ring-key"
        required
        value={entry.key}
        onText={(key) => setEntry({ ...entry, key })}
      />
      <button type="submit" class="primary">
        Locate
      </button>
    </form>
  )
}

interface ColouredPartitions {
  partitions: Partitions
  colours: ReadonlyMap<string, string>
}

function RangeTable({ partitions, colours, selected }: ColouredPartitions & { selected: number }) {
  const size = 2n ** 64n / BigInt(partitions.length)
  const hex = (token: bigint) => token.toString(16).padStart(16, '0')
  const named = (ids: readonly string[]) =>
    ids.map((id) => <NodeName name={id} colour={colours.get(id)} />)
  const rows = Array.from({ length: 2 * neighbours + 1 }, (_, i) => {
    const id = (selected + i - neighbours + partitions.length) % partitions.length
    const { replicas = [], pending = [] } = partitions[id] ?? {}
    return (
      <TableRow
        key={id}
        cells={[
          <a href={linkTo({ partition: `${id}` })} aria-current={id === selected}>
            {id}
          </a>,
          <code>
            {hex(BigInt(id) * size)} – {hex(BigInt(id + 1) * size - 1n)}
          </code>,
          named(replicas.slice(0, 1)),
          [
            named(replicas.slice(1)),
            pending.length > 0 && <small>filling {commaList(...pending)}</small>
          ]
        ]}
      />
    )
  })
  return (
    <ScrollRegion aria-label="The selected partition and its neighbours">
      <DataTable head={['Partition', 'Tokens', 'Owner', 'Other replicas']}>{rows}</DataTable>
    </ScrollRegion>
  )
}

interface OwnersCardProps extends ColouredPartitions {
  hosts: NodeGroup[]
  chosenHost: string
  onChoose: (host: string) => void
}

function OwnersCard({ hosts, partitions, colours, chosenHost, onChoose }: OwnersCardProps) {
  const owned = Map.groupBy(partitions, ({ replicas }) => replicas[0])
  const held = Map.groupBy(
    partitions.flatMap(({ replicas }) => replicas),
    (id) => id
  )
  const rows = hosts.map(({ name, nodes }) => {
    const count = (lists: ReadonlyMap<string | undefined, unknown[]>) =>
      sumOf(nodes, ({ id }) => lists.get(id)?.length ?? 0)
    return (
      <TableRow
        key={name}
        cells={[
          <NodeName name={name} colour={colours.get(nodes[0]?.id ?? '')} />,
          nodes[0]?.zone,
          showCount(count(owned)),
          `${showCount(count(held))} (${percentText(count(held) / partitions.length)})`
        ]}
      />
    )
  })
  const chooser = (
    <select
      id="ring-host"
      aria-label="The nodes to draw"
      onChange={({ currentTarget }) => onChoose(currentTarget.value)}
    >
      <option value="">
        {hosts.length <= colourCount ? 'Draw all nodes' : 'Draw the replicas of the partition'}
      </option>
      {hosts.map(({ name }) => (
        <option value={name} selected={name === chosenHost}>
          Draw only {name}
        </option>
      ))}
    </select>
  )
  return (
    <Card id="owners" heading="Owners" aside={chooser}>
      <Note>
        The owner of a partition is the first of its replicas. All replicas serve requests.
      </Note>
      <ScrollRegion aria-label="Partitions by node">
        <DataTable head={['Node', 'Zone', 'Partitions owned', 'Partitions stored']}>
          {rows}
        </DataTable>
      </ScrollRegion>
    </Card>
  )
}

function NodeName({ name, colour }: { name: string; colour: string | undefined }) {
  return (
    <span class="node-name">
      <span class={`swatch ${colour ?? 'elsewhere'}`} />
      {name}
    </span>
  )
}
