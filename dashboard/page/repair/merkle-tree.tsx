/** The differing nodes of one tree, numbered from 0 on each level. */
interface DifferingNodes {
  readonly subtrees: readonly number[]
  readonly branches: readonly number[]
  readonly leaves: readonly number[]
}

const levels = [
  { name: '1 root', count: 1, radius: 9 },
  { name: '16 subtrees', count: 16, radius: 7 },
  { name: '256 branches', count: 256, radius: 5 },
  { name: '1,024 leaves', count: 1024, radius: 4 }
]

/** A place in the drawing, in percent of its width and its height. */
interface Point {
  readonly x: number
  readonly y: number
}

function pointOf(level: number, node: number): Point {
  const count = levels[level]?.count ?? 1
  return { x: (100 * (node + 0.5)) / count, y: (100 * (level + 0.5)) / levels.length }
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
  return (
    <div
      class="merkle-tree"
      role="img"
      aria-label={`The tree differs in ${subtrees.length} of 16 subtrees, ${branches.length} of 256 branches and ${leaves.length} of 1,024 leaves`}
    >
      <div class="levels">
        {levels.map(({ name }) => (
          <span>{name}</span>
        ))}
      </div>
      <svg aria-hidden="true">
        {/* Only the lines stretch with the screen. The labels and the marks keep their size. */}
        <svg aria-hidden="true" viewBox="0 0 100 100" preserveAspectRatio="none">
          <path class="equal" d={wholeTree} />
          <path class="differs" d={marked.map((nodes, level) => edgesOf(level, nodes)).join('')} />
        </svg>
        {levels.map(({ radius }, level) =>
          marked[level]?.map((node) => {
            const { x, y } = pointOf(level, node)
            return <circle cx={`${x}%`} cy={`${y}%`} r={radius} />
          })
        )}
      </svg>
    </div>
  )
}
