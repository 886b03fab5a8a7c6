import type { KeyView } from '../../../server/requests/data-request.ts'

export interface SentPatch {
  readonly id: number
  /** An acknowledged patch whose element this one removes from the set `kept`. */
  readonly removes: SentPatch | undefined
  /** The number of nodes that acknowledged it. */
  copies: number
  context: string | undefined
  isRefused: boolean
}

/** The patches of one document, and the invariants that follow from them. */
export class DocumentHistory {
  readonly key: string
  readonly #patches: SentPatch[] = []

  constructor(key: string) {
    this.key = key
  }

  begin(isRemoving: boolean): SentPatch {
    const removes = isRemoving ? this.#patches.findLast(({ copies }) => copies > 0) : undefined
    const patch = {
      id: this.#patches.length,
      removes,
      copies: 0,
      context: undefined,
      isRefused: false
    }
    this.#patches.push(patch)
    return patch
  }

  /** Any response shows whole patches, each counted once, and none that was refused. */
  *judge(view: KeyView): Generator<string> {
    const { count, all } = contentOf(view)
    if (count !== all.size) yield `${this.key} has counted ${count} for ${all.size} patches`
    for (const id of all) {
      if (this.#patches[id]?.isRefused ?? true) yield `${this.key} has the refused patch ${id}`
    }
  }

  /** After healing, the document has every acknowledged patch, and the set keeps what no patch has removed. */
  *judgeFinal(view: KeyView, copiesGone: number): Generator<string> {
    const { all, kept } = contentOf(view)
    for (const { id, copies } of this.#patches) {
      if (copies > copiesGone && !all.has(id)) yield `${this.key} has lost the patch ${id}`
      const removers = this.#patches.filter((one) => one.removes?.id === id && all.has(one.id))
      if (all.has(id) && removers.length === 0 && !kept.has(id))
        yield `${this.key} has lost the element ${id}`
      // A remover cannot see an element whose only copy is away.
      const isSeen = copiesGone === 0 && removers.length > 0
      if (isSeen && kept.has(id)) yield `${this.key} has the removed element ${id}`
    }
  }
}

function contentOf({ siblings: [version] }: KeyView) {
  const json = version?.value ? Buffer.from(version.value).toString() : '{}'
  const {
    count = 0,
    all = [],
    kept = []
  }: { count?: number; all?: number[]; kept?: number[] } = JSON.parse(json)
  return { count, all: new Set(all), kept: new Set(kept) }
}
