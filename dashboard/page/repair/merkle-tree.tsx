/** The differing nodes of one tree, numbered from 0 on each level. */
interface DifferingNodes {
  readonly subtrees: readonly number[]
  readonly branches: readonly number[]
  readonly leaves: readonly number[]
}

const labelWidth = 110
const treeWidth = 1024
const rowHeight = 64
const margin = 14
const levels = [
  { name: '1 root', count: 1, radius: 9 },
  { name: '16 subtrees', count: 16, radius: 7 },
  { name: '256 branches', count: 256, radius: 5 },
  { name: '1,024 leaves', count: 1024, radius: 4 }
]

interface Point {
  readonly x: number
  readonly y: number
}

function pointOf(level: number, node: number): Point {
  const count = levels[level]?.count ?? 1
  return { x: labelWidth + ((node + 0.5) * treeWidth) / count, y: margin + level * rowHeight }
}

/** Returns the lines from the given nodes of a level up to their parents, as the data of an SVG path. */
function edgesOf(level: number, nodes: readonly number[]): string {
  const fanOut = (levels[level]?.count ?? 1) / (levels[level - 1]?.count ?? 1)
  const edgeOf = (node: number) => {
    const [from, to] = [pointOf(level - 1, Math.floor(node / fanOut)), pointOf(level, node)]
    return `M${from.x} ${from.y}L${to.x} ${to.y}`
  }
  return level === 0 ? '' : nodes.map(edgeOf).join('')
}

const wholeTree = levels
  .map(({ count }, level) => edgesOf(level, [...Array(count).keys()]))
  .join('')

/** Draws the whole Merkle tree of a partition, and marks the paths on which two replicas differ, if any. */
export function MerkleTree({ differing }: { differing: DifferingNodes | null }) {
  const { subtrees = [], branches = [], leaves = [] } = differing ?? {}
  const marked = [differing ? [0] : [], subtrees, branches, leaves]
  const height = 2 * margin + (levels.length - 1) * rowHeight
  return (
    <svg
      class="merkle-tree"
      viewBox={`0 0 ${labelWidth + treeWidth + margin} ${height}`}
      role="img"
      aria-label={`The tree differs in ${subtrees.length} of 16 subtrees, ${branches.length} of 256 branches and ${leaves.length} of 1,024 leaves`}
    >
      <path class="equal" d={wholeTree} />
      {levels.map(({ name, radius }, level) => (
        <g>
          <text x={0} y={pointOf(level, 0).y + 4}>
            {name}
          </text>
          <path class="differs" d={edgesOf(level, marked[level] ?? [])} />
          {marked[level]?.map((node) => (
            <circle cx={pointOf(level, node).x} cy={pointOf(level, node).y} r={radius} />
          ))}
        </g>
      ))}
    </svg>
  )
}
