/** The map has a tile for each host, and in it a cell for each partition that the host holds. */

import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { showCount } from '../../../core/wording.ts'
import type { CopyState } from '../../../server/status/schemas.ts'
import type { ClusterSnapshot } from '../../api-types.ts'
import { NodeLink } from '../components/links.tsx'
import { ageText } from '../format.ts'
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
type Look = keyof typeof looks
const lookOrder = Object.keys(looks)
const freshSecondsMax = 2 * 60
const recentSecondsMax = 20 * 60

/** The most cells in a tile. With more partitions, neighbours share a cell, which shows their worst state. */
const cellsMax = 512

/** How far each arrow key moves the selection. */
const arrowMoves: Record<string, CellPosition> = {
  ArrowLeft: { tile: 0, cell: -1 },
  ArrowRight: { tile: 0, cell: 1 },
  ArrowUp: { tile: -1, cell: 0 },
  ArrowDown: { tile: 1, cell: 0 }
}

interface PartitionCopy {
  readonly partition: number
  readonly state: CopyState
  /** When the copy was last compared with the others, in Unix milliseconds. Null if it never was. */
  readonly verifiedMs: number | null
  readonly look: Look
}

interface Tile {
  readonly name: string
  readonly copies: readonly PartitionCopy[]
}

interface CellPosition {
  readonly tile: number
  readonly cell: number
}

/** Shows the state of every copy. The pointer or the arrow keys select a partition, whose copies are then described. */
export function ReplicaMap({ snapshot }: { snapshot: ClusterSnapshot }): JSX.Element {
  const tiles = useMemo(() => tilesOf(snapshot), [snapshot])
  const [selected, select] = useState<CellPosition | null>(null)
  const copiesMax = Math.max(1, ...tiles.map(({ copies }) => copies.length))
  const perCell = Math.ceil(copiesMax / cellsMax)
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
        data-size={mapSizeOf(copiesMax)}
        onKeyDown={onKeyDown}
        onPointerLeave={({ pointerType }) => {
          // A finger leaves after every tap, which must not clear the selection.
          if (pointerType === 'mouse') select(null)
        }}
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

/** Chooses the layout for a map whose largest tile has this many copies. */
function mapSizeOf(copies: number): 'small' | 'medium' | 'large' {
  if (copies <= 24) return 'small'
  return copies <= 96 ? 'medium' : 'large'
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
    // The snapshot has Unix seconds, and 0 for never.
    const verifiedAt = node.verifiedAt[i]
    const verifiedMs = verifiedAt ? verifiedAt * 1000 : null
    const look = state === 'verified' ? verifiedLook(verifiedMs, nowMs) : state
    return { partition, state, verifiedMs, look }
  })
}

function verifiedLook(verifiedMs: number | null, nowMs: number): Look {
  // The only copy of a partition counts as verified, although it was never compared.
  if (verifiedMs === null) return 'fresh'
  const seconds = (nowMs - verifiedMs) / 1000
  if (seconds < freshSecondsMax) return 'fresh'
  return seconds < recentSecondsMax ? 'recent' : 'old'
}

interface MapTileProps {
  tile: Tile
  /** The number of partitions that share a cell. */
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
              {label} <b>{showCount(count)}</b>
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

function copyText({ state, verifiedMs }: PartitionCopy, nowMs: number): string {
  if (verifiedMs === null) return state === 'verified' ? 'the only copy' : looks[state]
  const verified = `verified ${ageText(verifiedMs, nowMs)} ago`
  return state === 'verified' ? verified : `${looks[state]}, last ${verified}`
}
