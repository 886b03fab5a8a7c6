import type { KeyView } from '../../../server/data/data-request.ts'

/** What a request does. Every patch also increments `count`, and adds its number to the sets `all` and `kept`. */
export interface PatchIntent {
  /** The request is no patch, but deletes the key. */
  readonly deletesKey?: boolean
  /** The acknowledged patch whose context the request sends. A patch removes its element from `kept`. */
  readonly after?: SentPatch | undefined
  readonly ttlSeconds?: number
}

export interface SentPatch extends PatchIntent {
  readonly id: number
  /** The number of nodes that acknowledged it. */
  copies: number
  context: string | undefined
  /** The patches that its response showed. */
  shown: ReadonlySet<number>
  /** The number of requests that had begun when it was acknowledged. */
  begun: number
  isRefused: boolean
}

/** The requests for one document, and the invariants that follow from them. */
export class DocumentHistory {
  readonly key: string
  readonly #patches: SentPatch[] = []

  constructor(key: string) {
    this.key = key
  }

  get acknowledged(): SentPatch[] {
    return this.#patches.filter(({ id, shown }) => shown.has(id))
  }

  begin(intent: PatchIntent): SentPatch {
    const patch = {
      ...intent,
      id: this.#patches.length,
      copies: 0,
      context: undefined,
      shown: new Set<number>(),
      begun: Number.POSITIVE_INFINITY,
      isRefused: false
    }
    this.#patches.push(patch)
    return patch
  }

  acknowledge(patch: SentPatch, copies: number, context: string, view: KeyView | null): void {
    Object.assign(patch, { copies, context, begun: this.#patches.length })
    if (view !== null) patch.shown = contentOf(view).all
  }

  /** Any response shows whole patches, each counted once, and none that was refused. */
  *judge(view: KeyView): Generator<string> {
    const { count, all } = contentOf(view)
    if (count !== all.size) yield `${this.key} has counted ${count} for ${all.size} patches`
    for (const id of all) {
      if (this.#patches[id]?.isRefused ?? true) yield `${this.key} has the refused patch ${id}`
    }
  }

  /**
   * After healing and after all times to live, the document has every acknowledged patch that no request has ended, and
   * nothing that one has. A request is safe if it had more copies than the faults have destroyed.
   */
  *judgeFinal(view: KeyView, copiesGone: number): Generator<string> {
    const { all, kept } = contentOf(view)
    const sent = this.#patches.filter(({ isRefused }) => !isRefused)
    const isSafe = ({ copies }: SentPatch) => copies > copiesGone
    const deletes = sent.filter(({ deletesKey }) => deletesKey)
    const lasting = sent.filter(({ ttlSeconds }) => ttlSeconds === 0)
    const expiring = sent.filter(
      ({ id, ttlSeconds }) => ttlSeconds && !lasting.some((one) => isSafe(one) && one.shown.has(id))
    )
    for (const patch of sent.filter(({ deletesKey }) => !deletesKey)) {
      const { id } = patch
      if (!all.has(id)) {
        const mayBeDeleted = deletes.some(({ after, begun }) => after?.shown.has(id) ?? id < begun)
        if (isSafe(patch) && !mayBeDeleted && expiring.length === 0)
          yield `${this.key} has lost the patch ${id}`
        continue
      }
      if (deletes.some((one) => isSafe(one) && one.after?.shown.has(id)))
        yield `${this.key} has the deleted patch ${id}`
      if (lasting.length === 0 && expiring.some((one) => isSafe(one) && one.shown.has(id)))
        yield `${this.key} has the expired patch ${id}`
      const removers = sent.filter((one) => one.after === patch && all.has(one.id))
      if (removers.length === 0 && !kept.has(id)) yield `${this.key} has lost the element ${id}`
      if (removers.length > 0 && kept.has(id)) yield `${this.key} has the removed element ${id}`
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
