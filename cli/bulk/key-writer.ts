import {
  type AnnealClient,
  AnnealClientError,
  type BatchResult,
  type Quorum,
  type SetOperation
} from '../../client/index.ts'
import { equalBytes } from '../../core/bytes.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { failedExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import type { LineSibling } from './line-format.ts'
import { batchErrorOf, withRetries } from './retry.ts'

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
  readonly ifAbsent: boolean | undefined
  readonly w?: Quorum | undefined
  /** Receives the outcome of each line, or a refusal that concerns only that line. */
  readonly report: { noteResult(line: KeyLine, result: BatchResult): void }
}

const batchKeysMax = 250
/** A node accepts a body of 1 MiB at the least. */
const batchBytesMax = 1000 * 1024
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
    if (bytes > batchBytesMax) await this.finish()
  }

  /** Waits for all lines so far. Errors: AnnealClientError if the cluster cannot take them; CliExit if a bucket was dropped. */
  finish(): Promise<void> {
    return this.#flush(0)
  }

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
    while (this.#inFlight.length > (this.#failure === null ? inFlightMax : 0))
      await this.#inFlight.shift()
    if (this.#failure !== null) throw this.#failure
  }

  async #write(lines: readonly KeyLine[]): Promise<void> {
    const [first] = lines
    const isTooLarge =
      first !== undefined && first.siblings.length > 1 && requestBytesOf(first) > batchBytesMax
    const ifPresent = this.#options.ifAbsent ? 'keep' : 'replace'
    const results = isTooLarge
      ? [await this.#setInParts(first)]
      : await this.#set(lines.map(({ number, ...line }) => ({ op: 'set', ...line, ifPresent })))
    for (const [index, line] of lines.entries()) {
      this.#unfinished.delete(idOf(line))
      this.#options.report.noteResult(line, results[index] ?? { status: 0 })
    }
  }

  /** A drop has taken the keys that were written before it, so the import must not succeed. */
  #checkNotDropped({ bucket }: SetOperation, { generation }: BatchResult): void {
    if (generation === undefined) return
    if (generation !== (this.#generations.get(bucket) ?? generation))
      throw failedExit(`bucket ${printable(bucket)} was dropped during the import`)
    this.#generations.set(bucket, generation)
  }

  /** Writes each sibling of a large key in a request of its own. The latest goes last, so that it wins in an `lww` bucket. */
  async #setInParts(line: KeyLine): Promise<BatchResult> {
    const { bucket, key, siblings } = line
    if (this.#options.ifAbsent && (await this.#hasOtherValue(line)))
      return { status: 200, outcome: 'kept' }
    const timeOf = ({ lastModified = '' }: LineSibling) => Date.parse(lastModified) || 0
    let whole: BatchResult = { status: 200, outcome: 'expired', written: 0 }
    const sent: Uint8Array[] = []
    const ordered = siblings.toSorted((a, b) => timeOf(a) - timeOf(b))
    const { type } = await withRetries(() => this.#client.bucket(bucket))
    // A consistent key keeps the first sibling that it gets.
    if (type === 'consistent') ordered.reverse()
    for (const sibling of ordered) {
      const ifPresent = whole.outcome === 'expired' && !this.#options.ifAbsent ? 'replace' : 'add'
      const copies = 1 + sent.filter((value) => equalBytes(value, sibling.value)).length
      const [part = { status: 0 }] = await this.#set([
        { op: 'set', bucket, type: line.type, key, siblings: [sibling], ifPresent, copies }
      ])
      if (part.outcome === undefined) return part
      if (part.outcome === 'expired') continue
      sent.push(sibling.value)
      const written = (whole.written ?? 0) + (part.written ?? 0)
      whole = { ...part, written, outcome: written > 0 ? 'written' : 'kept' }
    }
    return whole
  }

  /**
   * Whether the key has a value that is not among these siblings. An interrupted import leaves only some of the
   * siblings and no other value.
   */
  async #hasOtherValue({ bucket, key, siblings }: KeyLine): Promise<boolean> {
    return withRetries(async () => {
      const [read = { status: 0 }] = await this.#client.batch([{ op: 'get', bucket, key }])
      if (![200, 300, 404].includes(read.status)) throw batchErrorOf(read, this.#client)
      const held = read.siblings?.map(({ value }) => value) ?? (read.value ? [read.value] : [])
      return held.some((value) => !siblings.some((given) => equalBytes(value, given.value)))
    })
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
        const answer = answers[index] ?? { status: 0 }
        this.#checkNotDropped(operation, answer)
        if (answer.status === 200 || lineStatuses.includes(answer.status))
          results.set(operation, answer)
        // While some keys are refused as overloaded, the timeouts of others are no reason to give up.
        else if (failure === null || answer.code === 'overloaded') failure = answer
      }
      if (failure !== null) throw batchErrorOf(failure, this.#client)
    })
    return operations.flatMap((operation) => results.get(operation) ?? [])
  }
}

/** Returns an upper bound for the size of the line's request. In JSON, a character takes at most six bytes. */
function requestBytesOf({ bucket, key, siblings }: KeyLine): number {
  let bytes = 100 + 6 * (bucket.length + key.length)
  for (const { value, meta, contentType, expires, lastModified } of siblings) {
    const texts = [contentType, expires, lastModified, ...meta].join()
    bytes += 100 + Math.ceil((value.length * 4) / 3) + 6 * texts.length
  }
  return bytes
}

function idOf({ bucket, key }: KeyLine): string {
  return `${bucket.length} ${bucket}${key}`
}
