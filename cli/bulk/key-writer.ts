import {
  type AnnealClient,
  AnnealClientError,
  type BatchResult,
  type Quorum,
  type SetOperation
} from '../../client/index.ts'
import { markOf } from '../../client/results.ts'
import { assert } from '../../core/assert.ts'
import { equalBytes } from '../../core/bytes.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { failedExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import type { LineSibling } from './line-format.ts'
import { batchErrorOf, getWithRetries, withRetries } from './retry.ts'

/** One key of an import, with its values. */
export interface KeyLine {
  /** The number of the line, from 1. */
  readonly number: number
  readonly bucket: string
  /** The type that the bucket must still have. */
  readonly type: BucketType | undefined
  readonly key: string
  readonly siblings: readonly LineSibling[]
}

export interface KeyWriterOptions {
  /** Whether a key that has a value keeps it. */
  readonly ifAbsent: boolean | undefined
  readonly w?: Quorum | undefined
  /** Receives the outcome of each line, or a refusal that concerns only that line. */
  readonly report: { noteResult(line: KeyLine, result: BatchResult): void }
}

const batchKeysMax = 250
/** Every node accepts a body of 1 MiB, whatever its settings. */
const batchBytesMax = 1000 * 1024
/** An upper bound for the field names and the punctuation of one operation or one sibling in JSON. */
const jsonOverheadBytes = 100
/** JSON may escape a character as `\uXXXX`. */
const jsonCharacterBytesMax = 6
const batchesInFlightMax = 3
/** The statuses that refuse only one line. The import continues after them. */
const lineStatuses = [400, 409, 413]

/** Sends the keys of an import to the cluster, in a few concurrent batches. */
export class KeyWriter {
  readonly #client: AnnealClient
  readonly #options: KeyWriterOptions
  #batch: KeyLine[] = []
  #batchBytes = 0
  /** The batches in flight, oldest first. A batch that has failed sets `#failure` and resolves. */
  readonly #inFlight: Promise<void>[] = []
  /** The keys of `#batch` and `#inFlight`. */
  readonly #unfinished = new Set<string>()
  /** The generation of each bucket at its first write. */
  readonly #generations = new Map<string, number>()
  #failure: unknown = null

  constructor(client: AnnealClient, options: KeyWriterOptions) {
    this.#client = client
    this.#options = options
  }

  /** Resolves when there is room for the next line. Rejects as `finish` does. */
  async add(line: KeyLine): Promise<void> {
    // Lines of one key must be applied in order, which retries and concurrent batches would not keep.
    if (this.#unfinished.has(idOf(line))) await this.finish()
    const bytes = requestBytesOf(line)
    const isFull = this.#batch.length === batchKeysMax || this.#batchBytes + bytes > batchBytesMax
    if (isFull) await this.#flush(batchesInFlightMax - 1)
    this.#unfinished.add(idOf(line))
    this.#batch.push(line)
    this.#batchBytes += bytes
    // A line that exceeds a batch is sent alone, so that `#write` can split it.
    if (bytes > batchBytesMax) await this.finish()
  }

  /** Waits for all lines so far. Errors: AnnealClientError if the cluster cannot take them; CliExit if a bucket was dropped. */
  finish(): Promise<void> {
    return this.#flush(0)
  }

  /** Sends the open batch, and waits until at most `inFlightMax` batches are in flight. After a failure it waits for all. */
  async #flush(inFlightMax: number): Promise<void> {
    const lines = this.#batch
    this.#batch = []
    this.#batchBytes = 0
    if (lines.length > 0 && this.#failure === null) {
      const writing = this.#write(lines).catch((thrown: unknown) => {
        this.#failure ??= thrown
      })
      this.#inFlight.push(writing)
    }
    const allowedInFlight = () => (this.#failure === null ? inFlightMax : 0)
    while (this.#inFlight.length > allowedInFlight()) await this.#inFlight.shift()
    if (this.#failure !== null) throw this.#failure
  }

  async #write(lines: readonly KeyLine[]): Promise<void> {
    const [first] = lines
    const isTooLarge =
      first !== undefined && first.siblings.length > 1 && requestBytesOf(first) > batchBytesMax
    const ifPresent = this.#options.ifAbsent ? 'keep' : 'replace'
    const operations = lines.map(
      ({ bucket, type, key, siblings }): SetOperation => ({
        op: 'set',
        bucket,
        type,
        key,
        siblings,
        ifPresent
      })
    )
    const results = isTooLarge ? [await this.#setInParts(first)] : await this.#set(operations)
    for (const [index, line] of lines.entries()) {
      this.#unfinished.delete(idOf(line))
      this.#options.report.noteResult(line, resultAt(results, index))
    }
  }

  /** Fails the import if the bucket's generation has changed, because a drop has deleted the keys that were written before it. */
  #checkNotDropped({ bucket }: SetOperation, { generation }: BatchResult): void {
    if (generation === undefined) return
    const earlier = this.#generations.get(bucket)
    if (earlier !== undefined && earlier !== generation)
      throw failedExit(`bucket ${printable(bucket)} was dropped during the import`)
    this.#generations.set(bucket, generation)
  }

  /** Writes each sibling of a large key in a request of its own. The largest goes first, so that a value that is too large leaves the key unchanged. */
  async #setInParts(line: KeyLine): Promise<BatchResult> {
    const { bucket, key, siblings } = line
    if (this.#options.ifAbsent && (await this.#hasOtherValue(line)))
      return { status: 200, outcome: 'kept' }
    const ordered = siblings.toSorted((a, b) => b.value.length - a.value.length)
    /** The values that the node has accepted. It leaves out those that have expired. */
    const accepted: Uint8Array[] = []
    let written = 0
    let isMinority = false
    for (const sibling of ordered) {
      // The first accepted sibling replaces the key's values, and the others join it.
      const ifPresent = accepted.length === 0 && !this.#options.ifAbsent ? 'replace' : 'add'
      const copies = 1 + accepted.filter((value) => equalBytes(value, sibling.value)).length
      const results = await this.#set([
        {
          op: 'set',
          bucket,
          type: line.type,
          key,
          siblings: [sibling],
          ifPresent,
          copies: ifPresent === 'add' ? copies : undefined
        }
      ])
      const part = resultAt(results, 0)
      const isRefused = part.outcome === undefined
      if (isRefused && accepted.length === 0) return part
      if (isRefused) {
        const state = `the key now has only ${accepted.length} of its ${siblings.length} siblings`
        return { ...part, detail: `${part.detail}; ${state}` }
      }
      if (part.outcome === 'expired') continue
      accepted.push(sibling.value)
      written += part.written ?? 0
      isMinority ||= part.minority === true
    }
    if (accepted.length === 0) return { status: 200, outcome: 'expired', written }
    return {
      status: 200,
      outcome: written > 0 ? 'written' : 'kept',
      written,
      ...markOf(isMinority)
    }
  }

  /**
   * Whether the key has a value that is not among these siblings. An interrupted import leaves only some of the
   * siblings and no other value.
   */
  async #hasOtherValue({ bucket, key, siblings }: KeyLine): Promise<boolean> {
    const read = resultAt(await getWithRetries(this.#client, bucket, [key]), 0)
    return valuesOf(read).some((value) => !siblings.some((given) => equalBytes(value, given.value)))
  }

  /** Repeats the operations that fail for a transient reason. Returns a success or a refusal for each. */
  async #set(operations: readonly SetOperation[]): Promise<BatchResult[]> {
    const results = new Map<SetOperation, BatchResult>()
    await withRetries(async () => {
      const open = operations.filter((operation) => !results.has(operation))
      const answers = await this.#client
        .batch(open, { w: this.#options.w })
        .catch((thrown: unknown) => {
          const isOneTooLarge =
            thrown instanceof AnnealClientError && thrown.status === 413 && open.length === 1
          if (isOneTooLarge) return [thrown.problem]
          throw thrown
        })
      let failure: BatchResult | null = null
      for (const [index, operation] of open.entries()) {
        const answer = resultAt(answers, index)
        this.#checkNotDropped(operation, answer)
        if (answer.status === 200 || lineStatuses.includes(answer.status))
          results.set(operation, answer)
        // While some keys are refused as overloaded, the timeouts of others are no reason to give up.
        else if (failure === null || answer.code === 'overloaded') failure = answer
      }
      if (failure !== null) throw batchErrorOf(failure, this.#client)
    })
    return operations.map((operation) => {
      const result = results.get(operation)
      assert(result !== undefined, 'the retries end only when every operation has a result')
      return result
    })
  }
}

/** Returns the result of one operation of a batch. Errors: CliExit if the node has left it out. */
function resultAt(results: readonly BatchResult[], index: number): BatchResult {
  const result = results[index]
  if (result === undefined) throw failedExit('the node has answered a batch with too few results')
  return result
}

function valuesOf({ siblings, value }: BatchResult): Uint8Array[] {
  if (siblings !== undefined) return siblings.map((sibling) => sibling.value)
  return value === undefined ? [] : [value]
}

/** Returns an upper bound for the size of the line's request. */
function requestBytesOf({ bucket, key, siblings }: KeyLine): number {
  let bytes = jsonOverheadBytes + jsonCharacterBytesMax * (bucket.length + key.length)
  for (const { value, meta, contentType, expires, lastModified } of siblings) {
    const texts = [contentType, expires, lastModified, ...meta].join()
    // Base64 takes four characters for three bytes.
    const base64Bytes = Math.ceil((value.length * 4) / 3)
    bytes += jsonOverheadBytes + base64Bytes + jsonCharacterBytesMax * texts.length
  }
  return bytes
}

/** Returns a text that is unique to the bucket and the key. */
function idOf({ bucket, key }: KeyLine): string {
  return `${bucket.length} ${bucket}${key}`
}
