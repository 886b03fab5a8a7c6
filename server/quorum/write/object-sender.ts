import { smallMessageBytesMax } from '../../../core/limits.ts'
import { noteWait, type Trace, traceDisk } from '../../../core/trace.ts'
import { isMetBy } from '../../../ring/quorum.ts'
import { kindOfWrite, type WriteKind } from '../../../storage/versions/write-kind.ts'
import type { Receiver, ReplicateRequest } from '../../peers/codec/frames.ts'
import { Cancellation, type Outcome } from '../../peers/link-requests.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { StagedWrite } from '../../replica/local-replica.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { KeyWrite } from './key-write.ts'
import type { WriteTally } from './write-tally.ts'

/** What the replication keeps of a write. The client's request must not stay in memory for the last replica. */
export interface ReplicatedWrite
  extends Pick<KeyWrite, 'key' | 'w' | 'localRegion' | 'sloppy' | 'timeoutMs'> {
  readonly kind: WriteKind
}

/** Sends the merged object of one write to peers. It sends at once what the client waits for, and lets the rest be batched. */
export class ObjectSender {
  readonly write: ReplicatedWrite
  readonly staged: StagedWrite
  /** By the monotonic clock. */
  readonly deadlineMs: number
  readonly #context: CoordinatorContext
  readonly #request: ReplicateRequest
  readonly #memory: Hold
  /** Gives up on the slow replicas of a large object if memory is short after the answer. They get hints instead. */
  readonly #cancellation: Cancellation | undefined
  /** Dropped with the answer, because it refers to the client's request. */
  #trace: Trace | undefined
  #isAnswered = false

  constructor(context: CoordinatorContext, write: KeyWrite, staged: StagedWrite, memory: Hold) {
    const { key, change, w, localRegion, sloppy, timeoutMs } = write
    this.write = { key, w, localRegion, sloppy, timeoutMs, kind: kindOfWrite(change) }
    this.staged = staged
    this.deadlineMs = context.clock.monotonic() + timeoutMs
    this.#context = context
    this.#request = {
      kind: 'replicate',
      bucket: key.bucket,
      key: key.key,
      object: staged.object,
      synced: false,
      sender: ''
    }
    this.#memory = memory
    this.#cancellation = memory.amount > 0 ? new Cancellation() : undefined
    this.#trace = write.trace
    void traceDisk(write.trace, staged.durable)
  }

  get leftMs(): number {
    return this.deadlineMs - this.#context.clock.monotonic()
  }

  /** Whether the client has its result or its error. */
  get isAnswered(): boolean {
    return this.#isAnswered
  }

  /** Returns the outcome for each receiver. `tally` tells which of them the quorum needs. */
  send(receivers: readonly Receiver[], tally: WriteTally): [Receiver, Promise<Outcome>][] {
    const { relays, cluster } = this.#context
    const outcomes = new Map(receivers.map((one) => [one, Promise.withResolvers<Outcome>()]))
    const isNear = (id: string) => !cluster.isFar(id) && tally.mayCount(id)
    const needsOtherRegions = !this.#isAnswered && !isMetBy(tally.quorum, isNear)
    relays.send(receivers, {
      write: this.#request,
      cause: 'write',
      channel: this.staged.object.length > smallMessageBytesMax ? 'bulk' : 'small',
      timeoutMs: this.leftMs,
      pace: needsOtherRegions ? 'awaited' : 'batched',
      cancellation: this.#cancellation,
      trace: this.#trace,
      onOutcome: (receiver, outcome) => outcomes.get(receiver)?.resolve(outcome)
    })
    return [...outcomes].map(([receiver, { promise }]) => [receiver, promise])
  }

  /** Tells the request's trace which nodes the client has last waited for. */
  noteWait(nodes: Trace['waitedFor']): void {
    noteWait(this.#trace, nodes)
  }

  noteAnswered(): void {
    this.#isAnswered = true
    this.#trace = undefined
    if (this.#memory.amount > 0) this.#memory.waitForClient(() => this.#cancellation?.cancel())
  }
}
