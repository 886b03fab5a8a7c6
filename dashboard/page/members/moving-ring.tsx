import type { PlanJson } from '../../api-types.ts'

/** The most arcs that are drawn. With more partitions, neighbours share an arc. */
const arcsMax = 512

interface MovingRingProps {
  moves: PlanJson['partitions']
  partitionCount: number
  /** The CSS class of each node. */
  colours: ReadonlyMap<string, string>
}

/** Draws the ring, and on each partition that moves, the nodes that lose and gain a copy. */
export function MovingRing({ moves, partitionCount, colours }: MovingRingProps) {
  const perArc = Math.ceil(partitionCount / arcsMax)

  /** Divides the arc of a partition between two radii into one band for each colour. */
  function bands(partition: number, inner: number, outer: number, classes: string[]) {
    const first = partition - (partition % perArc)
    const from = (first + perArc * 0.06) / partitionCount
    const to = (first + perArc * 0.94) / partitionCount
    const width = (outer - inner) / classes.length
    return classes.map((name, i) => (
      <path
        class={`band ${name}`}
        d={arcPath(from, to, inner + i * width, inner + (i + 1) * width)}
      />
    ))
  }

  const coloursOf = (nodes: string[], except: string[]) =>
    nodes.filter((id) => !except.includes(id)).map((id) => colours.get(id) ?? 'elsewhere')
  const words = `of ${partitionCount} partitions move`
  return (
    <figure>
      <svg viewBox="-130 -130 260 260" role="img" aria-label={`${moves.length} ${words}`}>
        {Array.from({ length: Math.ceil(partitionCount / perArc) }, (_, arc) =>
          bands(arc * perArc, 72, 126, ['elsewhere'])
        )}
        {moves.map(({ id, before, after }) => [
          bands(id, 72, 97, coloursOf(before, after)),
          bands(id, 101, 126, coloursOf(after, before))
        ])}
        <text class="ring-number" y={-2} text-anchor="middle">
          {moves.length}
        </text>
        <text class="ring-word" y={16} text-anchor="middle">
          {words}
        </text>
      </svg>
      <figcaption>The inner node gives up a copy, and the outer node gets one.</figcaption>
    </figure>
  )
}

/** The outline of a sector between two radii. `from` and `to` are fractions of a turn, clockwise from the top. */
function arcPath(from: number, to: number, inner: number, outer: number): string {
  const large = to - from > 0.5 ? 1 : 0
  return [
    `M${pointAt(from, inner)}`,
    `L${pointAt(from, outer)}`,
    `A${outer} ${outer} 0 ${large} 1 ${pointAt(to, outer)}`,
    `L${pointAt(to, inner)}`,
    `A${inner} ${inner} 0 ${large} 0 ${pointAt(from, inner)}Z`
  ].join('')
}

function pointAt(turn: number, radius: number): string {
  const angle = turn * 2 * Math.PI - Math.PI / 2
  return `${(Math.cos(angle) * radius).toFixed(2)} ${(Math.sin(angle) * radius).toFixed(2)}`
}
