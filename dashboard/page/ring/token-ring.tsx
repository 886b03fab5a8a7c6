import type { RingStatus } from '../../../client/gen/admin-types.ts'
import { showCount } from '../../../core/wording.ts'

/** The most arcs in a band that the eye can tell apart. */
const arcsMax = 256
const radii = { inner: 112, owner: 166, outer: 200, label: 226 }
const bandGap = 3

interface TokenRingProps {
  partitions: RingStatus['partitions']
  /** The CSS class of each node that is drawn in colour. */
  colours: ReadonlyMap<string, string>
  selected: number
  /** The token of the key to mark, in hexadecimal. */
  token: string | undefined
  onSelect: (partition: number) => void
}

/** Draws the ring clockwise from the top, with an arc for each replica of each partition. */
export function TokenRing({ partitions, colours, selected, token, onSelect }: TokenRingProps) {
  const count = partitions.length
  const copiesOf = ({ replicas, pending }: RingStatus['partitions'][number]) => [
    ...replicas,
    ...pending
  ]
  const bandCount = Math.max(1, ...partitions.map((partition) => copiesOf(partition).length))
  const bands = Array.from({ length: bandCount }, (_, band) => bandAt(band, bandCount))
  const coloured = partitions.filter((each) => copiesOf(each).some((id) => colours.has(id)))
  const step = Math.ceil(coloured.length / arcsMax)
  // An arc is widened if its partition is too narrow to be seen, or if it stands for the partitions that are left out.
  const length = Math.max(step, count / (2 * arcsMax)) / count
  const arcs = coloured
    .filter((_, i) => i % step === 0)
    .flatMap((partition) =>
      bands.map(({ radius, width }, band) => {
        const colour = colours.get(copiesOf(partition)[band] ?? '')
        const from = partition.id / count
        return (
          colour && (
            <path
              class={`range ${colour} ${band < partition.replicas.length ? '' : 'pale'}`}
              stroke-width={width}
              d={arcPath(radius, from, from + length - 0.0005)}
            />
          )
        )
      })
    )

  function select({ currentTarget, clientX, clientY }: MouseEvent & { currentTarget: Element }) {
    const { left, top, width, height } = currentTarget.getBoundingClientRect()
    const angle = Math.atan2(clientX - left - width / 2, top + height / 2 - clientY)
    onSelect(Math.floor((angle / (2 * Math.PI) + 1) * count) % count)
  }

  const turn = token ? Number.parseInt(token, 16) / 2 ** 64 : (selected + 0.5) / count
  const [keyX, keyY] = pointAt(radii.outer + 8, turn)
  return (
    <figure class="token-ring">
      {/* biome-ignore lint/a11y/useKeyWithClickEvents: the table of token ranges has links for the keyboard */}
      <svg
        viewBox="-270 -240 540 480"
        role="img"
        aria-label={`The ring of ${count} partitions`}
        onClick={select}
      >
        {bands.map(({ radius, width }) => (
          <circle class="track" r={radius} stroke-width={width} />
        ))}
        {arcs}
        {['0000…', '4000…', '8000…', 'c000…'].map((label, quarter) => {
          const [x, y] = pointAt(radii.label + (quarter % 2) * 16, quarter / 4)
          return (
            <text class="ring-word" x={x} y={y + 4}>
              {label}
            </text>
          )
        })}
        <path class="needle" d={`M${pointAt(radii.inner - 16, turn)}L${keyX},${keyY}`} />
        {token && <circle class="key" cx={keyX} cy={keyY} r={7} />}
        <text class="ring-word" y={-28}>
          partition
        </text>
        <text class="ring-number" y={6}>
          {selected}
        </text>
        <text class="ring-word" y={30}>
          of {showCount(count)}
        </text>
      </svg>
      <figcaption class="quiet">
        The outer band shows the owner of each token range, and the inner bands its other replicas.
        {partitions.some(({ pending }) => pending.length > 0) && ' Pale replicas are being filled.'}
        {coloured.length < count && ' Grey ranges are stored on other nodes.'}
        {step > 1 && ` One partition in ${step} is drawn.`} Click the ring to select a partition.
      </figcaption>
    </figure>
  )
}

/** The owners have the outer band, and the other replicas share the room inside it. */
function bandAt(band: number, bandCount: number): { radius: number; width: number } {
  const { inner, owner, outer } = radii
  if (band === 0) return { radius: (owner + outer) / 2, width: outer - owner }
  const room = (owner - inner) / (bandCount - 1)
  return { radius: owner - (band - 0.5) * room - bandGap / 2, width: Math.max(1, room - bandGap) }
}

/** `turn` is the fraction of the ring that lies before the point. */
function pointAt(radius: number, turn: number): [x: number, y: number] {
  return [radius * Math.sin(2 * Math.PI * turn), -radius * Math.cos(2 * Math.PI * turn)]
}

function arcPath(radius: number, from: number, to: number): string {
  return `M${pointAt(radius, from)}A${radius},${radius} 0 0 1 ${pointAt(radius, to)}`
}
