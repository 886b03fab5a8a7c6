import type { Node } from '../../../server/node/node.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { ConflictMode, Versions } from '../../../storage/versions/version.ts'
import { formatDot } from '../../../storage/versions/version-vector.ts'
import { storedRow } from '../world/stored-row.ts'
import { hasSeen } from './watermark-check.ts'

export interface IngestCheckOptions {
  readonly mode: ConflictMode
  /** The number of silently corrupted rows so far. */
  readonly tampered: () => number
  readonly violation: (key: ObjectKey, detail: string) => void
}

/**
 * Checks that ingest is atomic: after accepting an object, the node holds each of its versions or a successor. Does not
 * affect behaviour or timing.
 */
export function watchIngest(node: Node, options: IngestCheckOptions): void {
  const { ingest } = node.replica
  const receive = ingest.receive.bind(ingest)
  ingest.receive = (key, arriving, sender, bytes) => {
    const before = options.tampered()
    const outcome = receive(key, arriving, sender, bytes)
    const atFirst = heldBy(node, key)
    void outcome.then(
      ({ kind }) => {
        if (kind !== 'taken' || options.tampered() !== before) return
        const now = heldBy(node, key)
        const lacking = arriving.filter((version) =>
          [atFirst, now].every((held) => held !== null && !hasSeen(held, version, options.mode))
        )
        const [first] = lacking
        if (first === undefined) return
        const dots = arriving.map(({ dot }) => formatDot(dot)).join(', ')
        options.violation(
          key,
          `${node.id} accepted ${dots} but did not store ${formatDot(first.dot)}`
        )
      },
      () => {}
    )
    return outcome
  }
}

/** Returns null if the row cannot be read. */
function heldBy({ store }: Node, key: ObjectKey): Versions | null {
  try {
    return storedRow(store, key)?.versions ?? []
  } catch {
    return null
  }
}
