import { equalBytes } from '../../core/bytes.ts'
import type { Trace } from '../../core/trace.ts'
import { votingQuorum } from '../../ring/quorum.ts'
import type { Ring } from '../../ring/ring.ts'
import { gatherVotes } from './gather-votes.ts'
import type { PaxosContext } from './paxos-context.ts'
import type { Term } from './term.ts'
import type { VoteTally } from './vote-tally.ts'

/** The terms for which the rounds of one tick ask the same replicas about one bucket. */
interface Confirmation {
  readonly ring: Ring
  readonly bucket: Uint8Array
  readonly terms: Set<Term>
  readonly commands: { readonly trace?: Trace | undefined }[]
  readonly votes: PromiseWithResolvers<VoteTally | null>
}

/** After this time the rounds read their keys, each within the deadline of its own commands. */
const timeoutMs = 2000

/** Asks the replicas whether ballots still hold (rule 16). The rounds of one tick share one request, whatever their partitions. */
export class Confirmations {
  readonly #context: PaxosContext
  /** Those of this tick, by the name of their voters. */
  readonly #open = new Map<string, Confirmation[]>()

  constructor(context: PaxosContext) {
    this.#context = context
  }

  /**
   * Resolves with the votes of a majority, which were all given after this call. Resolves with null if any ballot of the request
   * was not granted, so that says nothing about this one.
   */
  confirm(
    term: Term,
    bucket: Uint8Array,
    commands: Readonly<Confirmation['commands']>
  ): Promise<VoteTally | null> {
    const { cluster, timers } = this.#context
    const { ring } = cluster
    if (this.#open.size === 0) timers.atEndOfTick(() => this.#sendAll())
    const ofVoters = this.#open.getOrInsertComputed(nameOfVoters(ring, term.partition), () => [])
    let shared = ofVoters.find((one) => one.ring === ring && equalBytes(one.bucket, bucket))
    if (shared === undefined) {
      shared = { ring, bucket, terms: new Set(), commands: [], votes: Promise.withResolvers() }
      ofVoters.push(shared)
    }
    shared.terms.add(term)
    shared.commands.push(...commands)
    return shared.votes.promise
  }

  #sendAll(): void {
    const all = [...this.#open.values()].flat()
    this.#open.clear()
    for (const one of all) one.votes.resolve(this.#send(one))
  }

  #send({ ring, bucket, terms, commands }: Confirmation): Promise<VoteTally | null> {
    const { cluster, clock } = this.#context
    const partitions = Array.from(terms, ({ partition }) => partition)
    const ballots = Array.from(terms, ({ ballot }) => ballot)
    return gatherVotes(this.#context, {
      partition: partitions[0] ?? 0,
      body: (starts) => ({ kind: 'confirm', bucket, partitions, ballots, starts }),
      deadlineMs: clock.monotonic() + timeoutMs,
      ownVote: null,
      asksMajorityFirst: true,
      commands,
      isWanted: () =>
        cluster.ring === ring &&
        !cluster.generations.isDropped(bucket) &&
        terms.values().every((term) => term.lasts())
    })
  }
}

/** Every read asks for a name, and a ring never changes. */
const names = new WeakMap<Ring, string[]>()

/** Returns a text that is equal for two partitions if they have the same voters in each layout. */
function nameOfVoters(ring: Ring, partition: number): string {
  const byPartition = names.getOrInsertComputed(ring, () => [])
  byPartition[partition] ??= JSON.stringify(
    votingQuorum(ring, partition).map(({ replicas, needed }) => [replicas.toSorted(), needed])
  )
  return byPartition[partition]
}
