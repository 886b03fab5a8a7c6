/** The map has a tile for each host, and in it a cell for each partition that the host holds. */

import { useMemo, useState } from 'preact/hooks'
import type { CopyState } from '../../../server/status/schemas.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { NodeLink } from '../components/links.tsx'
import { ageText, countText } from '../format.ts'
import { groupByHost } from '../host-groups.ts'

/** The CSS classes of a cell with their labels, from the best to the worst. */
const looks = {
  fresh: 'verified within 2 min',
  recent: 'verified within 20 min',
  old: 'verified longer ago',
  unverified: 'not verified yet',
  copied: 'copied, being confirmed',
  filling: 'being filled',
  repairing: 'being repaired',
  differs: 'differs',
  down: 'down'
}
const lookOrder = Object.keys(looks)

/** The most cells in a tile. With more partitions, neighbours share a cell, which shows their worst state. */
const cellsMax = 512

const arrowMoves: Record<string, CellPosition> = {
  ArrowLeft: { tile: 0, cell: -1 },
  ArrowRight: { tile: 0, cell: 1 },
  ArrowUp: { tile: -1, cell: 0 },
  ArrowDown: { tile: 1, cell: 0 }
}

interface PartitionCopy {
  readonly partition: number
  readonly state: CopyState
  /** Unix time, or 0 for never. */
  readonly verifiedAt: number
  readonly look: keyof typeof looks
}

interface Tile {
  readonly name: string
  readonly copies: readonly PartitionCopy[]
}

interface CellPosition {
  readonly tile: number
  readonly cell: number
}

export function ReplicaMap({ snapshot }: { snapshot: ClusterSnapshot }) {
  const tiles = useMemo(() => tilesOf(snapshot), [snapshot])
  const [selected, select] = useState<CellPosition | null>(null)
  const most = Math.max(1, ...tiles.map(({ copies }) => copies.length))
  const perCell = Math.ceil(most / cellsMax)
  const partition = selected
    ? tiles[selected.tile]?.copies[selected.cell * perCell]?.partition
    : undefined

  function onKeyDown(event: KeyboardEvent): void {
    const move = arrowMoves[event.key]
    if (move === undefined || tiles.length === 0) return
    event.preventDefault()
    if (selected === null) return select({ tile: 0, cell: 0 })
    const tile = (selected.tile + move.tile + tiles.length) % tiles.length
    const cells = Math.ceil((tiles[tile]?.copies.length ?? 1) / perCell)
    select({ tile, cell: (selected.cell + move.cell + cells) % cells })
  }

  return (
    <>
      <div
        id="map"
        tabIndex={0}
        role="application"
        aria-label="Copies of the partitions. Left and right select a partition, up and down a node"
        aria-describedby="map-detail"
        data-size={most > 96 ? 'large' : most > 24 ? 'medium' : 'small'}
        onKeyDown={onKeyDown}
        onPointerLeave={({ pointerType }) => pointerType === 'mouse' && select(null)}
      >
        {tiles.map((tile, index) => (
          <MapTile
            key={tile.name}
            tile={tile}
            perCell={perCell}
            selected={partition}
            onPoint={(cell) => select({ tile: index, cell })}
          />
        ))}
      </div>
      <div class="card-head">
        <Legend tiles={tiles} />
        <p id="map-detail" class="quiet">
          <PartitionDetail tiles={tiles} partition={partition} nowMs={snapshot.state.at} />
        </p>
      </div>
    </>
  )
}

function tilesOf({ map, nodes, state }: ClusterSnapshot): Tile[] {
  const held = new Map(map.nodes.map((node) => [node.id, copiesOf(node, state.at)]))
  return groupByHost(nodes)
    .map((host) => ({
      name: host.name,
      copies: host.nodes.flatMap(({ id }) => held.get(id) ?? [])
    }))
    .filter(({ copies }) => copies.length > 0)
}

function copiesOf(node: ClusterSnapshot['map']['nodes'][number], nowMs: number): PartitionCopy[] {
  return node.partitions.map((partition, i) => {
    const state = node.states[i] ?? 'unverified'
    const verifiedAt = node.verifiedAt[i] ?? 0
    // The only copy of a partition counts as verified, although it was never compared.
    const seconds = verifiedAt === 0 ? 0 : nowMs / 1000 - verifiedAt
    const age = seconds < 120 ? 'fresh' : seconds < 1200 ? 'recent' : 'old'
    return { partition, state, verifiedAt, look: state === 'verified' ? age : state }
  })
}

interface MapTileProps {
  tile: Tile
  perCell: number
  /** The partition whose copies are marked. */
  selected: number | undefined
  onPoint: (cell: number) => void
}

function MapTile({ tile: { name, copies }, perCell, selected, onPoint }: MapTileProps) {
  const cells = Array.from({ length: Math.ceil(copies.length / perCell) }, (_, cell) => {
    const inCell = copies.slice(cell * perCell, (cell + 1) * perCell)
    const worst = lookOrder[Math.max(...inCell.map(({ look }) => lookOrder.indexOf(look)))]
    const isSelected = inCell.some(({ partition }) => partition === selected)
    return (
      <i class={isSelected ? `${worst} selected` : worst} onPointerOver={() => onPoint(cell)} />
    )
  })
  return (
    <div class="tile">
      <p title={name}>
        <NodeLink name={name} />
      </p>
      <div class="cells">{cells}</div>
    </div>
  )
}

function Legend({ tiles }: { tiles: Tile[] }) {
  const copies = tiles.flatMap((tile) => tile.copies)
  return (
    <ul class="legend">
      {Object.entries(looks).map(([look, label]) => {
        const count = copies.filter((copy) => copy.look === look).length
        return (
          count > 0 && (
            <li>
              <span class={`swatch ${look}`} />
              {label} <b>{countText(count)}</b>
            </li>
          )
        )
      })}
    </ul>
  )
}

function PartitionDetail({
  tiles,
  partition,
  nowMs
}: {
  tiles: Tile[]
  partition: number | undefined
  nowMs: number
}) {
  if (partition === undefined) {
    return 'Point at a square, or use the arrow keys, to see all copies of its partition.'
  }
  return (
    <>
      <b>Partition {partition}</b>
      {tiles.map(({ name, copies }) => {
        const copy = copies.find((each) => each.partition === partition)
        return (
          copy && (
            <>
              {' · '}
              <b>{name}</b> {copyText(copy, nowMs)}
            </>
          )
        )
      })}
    </>
  )
}

function copyText({ state, verifiedAt }: PartitionCopy, nowMs: number): string {
  if (verifiedAt === 0) return state === 'verified' ? 'the only copy' : looks[state]
  const verified = `verified ${ageText(verifiedAt * 1000, nowMs)} ago`
  return state === 'verified' ? verified : `${looks[state]}, last ${verified}`
}
