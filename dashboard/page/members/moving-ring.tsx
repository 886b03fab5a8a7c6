import type { ChangePlan } from '../../../client/gen/admin-types.ts'

/** The most arcs that are drawn. With more partitions, neighbours share an arc. */
const arcsMax = 512
const bandsWidth = 25

interface MovingRingProps {
  moves: ChangePlan['partitions']
  partitionCount: number
  /** The CSS class of each node. */
  colours: ReadonlyMap<string, string>
}

/** Draws the ring, and on each partition that moves, the nodes that lose and gain a copy. */
export function MovingRing({ moves, partitionCount, colours }: MovingRingProps) {
  const perArc = Math.ceil(partitionCount / arcsMax)

  // The outline of a circle is as long as there are partitions, and its dashes are the arcs.
  const dash = perArc * 0.88

  /** Divides the arc of a partition into one band for each colour, from a radius outwards. */
  function bands(partition: number, inner: number, classes: string[]) {
    const width = bandsWidth / classes.length
    return classes.map((name, i) => (
      <circle
        class={`arc ${name}`}
        r={inner + (i + 0.5) * width}
        stroke-width={width}
        pathLength={partitionCount}
        stroke-dasharray={`${dash} ${partitionCount}`}
        stroke-dashoffset={(partition % perArc) - partition}
      />
    ))
  }

  const coloursOf = (nodes: readonly string[], except: readonly string[]) =>
    nodes.filter((id) => !except.includes(id)).map((id) => colours.get(id) ?? 'elsewhere')
  const words = `of ${partitionCount} partitions move`
  return (
    <figure>
      <svg viewBox="-130 -130 260 260" role="img" aria-label={`${moves.length} ${words}`}>
        <circle
          class="arc elsewhere"
          r={99}
          stroke-width={54}
          pathLength={partitionCount}
          stroke-dasharray={`${dash} ${perArc - dash}`}
        />
        {moves.map(({ id, before, after }) => [
          bands(id, 72, coloursOf(before, after)),
          bands(id, 101, coloursOf(after, before))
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
