import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { test } from 'node:test'
import { decodeMessage } from '../../../core/protobuf.ts'
import type { InitiatorMessage, Page } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { receivePage } from '../../../repair/anti-entropy/column-codec.ts'
import type { SessionOutcome } from '../../../repair/anti-entropy/session-outcome.ts'
import { sessionMethod } from '../../../server/peers/requests.ts'
import { hashContent, type Version } from '../../../storage/versions/version.ts'
import { type CommandInput, runTranscript } from '../../support/transcript.ts'
import {
  describeRequest,
  describeResponse,
  describeRows,
  describeVersions
} from './describe-messages.ts'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { type Direction, Pair } from './pair.ts'

const partitions = [0, 1, 2, 3]

/** A packet that waits to be delivered. */
interface Packet {
  readonly arrive: () => void
  readonly bytes: Uint8Array | undefined
}

/** Two replicas whose messages wait until the transcript delivers them. n1 is the initiator. */
class Story {
  readonly #nodes = {
    n1: new MemoryReplica(partitions.length),
    n2: new MemoryReplica(partitions.length)
  }
  readonly #pair = new Pair(this.#nodes.n1, this.#nodes.n2)
  readonly #waiting: Record<Direction, Packet[]> = { request: [], response: [] }
  readonly #events: string[] = []
  #ended: Promise<SessionOutcome> | null = null
  #counter = 0

  constructor() {
    this.#pair.carry = (direction, arrive, bytes) =>
      this.#waiting[direction].push({ arrive, bytes })
    const verbs: Record<string, string> = {
      receive: 'merges rows',
      sync: 'syncs',
      noteProof: 'records the proof'
    }
    for (const [id, node] of Object.entries(this.#nodes)) {
      node.onCall = (call) => verbs[call] && this.#events.push(`${id} ${verbs[call]}`)
    }
  }

  /** The first of `ids` coordinates a write that reaches only these nodes. */
  write([ids = '', name = '']: CommandInput['args'], payload: Partial<Version>): string[] {
    const key = keyOf('b', name)
    const nodes = Object.entries(this.#nodes).filter(([id]) => ids.includes(id))
    const [id, coordinator] = nodes[0] ?? assert.fail(`no node among ${ids}`)
    const draft = version(id, coordinator.get(key), payload)
    const dot = { ...draft.dot, counter: ++this.#counter }
    const written = [{ ...draft, dot, contentHash: hashContent(dot, draft) }]
    for (const [, node] of nodes) node.put(key, written)
    const { partition, leaf } = coordinator.trees.leafOf(key)
    return [`${name} = ${describeVersions(written)} in leaf ${partition}/${leaf}`]
  }

  fill({ args: [count] }: CommandInput): string[] {
    for (let i = 0; i < Number(count); i++) {
      const [key, versions] = [keyOf('b', `key ${i}`), [version('n0')]]
      for (const node of Object.values(this.#nodes)) node.put(key, versions)
    }
    return []
  }

  get({ args: [name = ''] }: CommandInput): string[] {
    return Object.entries(this.#nodes).map(
      ([id, node]) => `${id}: ${describeVersions(node.get(keyOf('b', name)))}`
    )
  }

  /** Delivers n1's next request and its response. It starts a session first if none is running. */
  async roundTrip({ options: { response: fate } }: CommandInput): Promise<string[]> {
    const { time } = this.#pair
    this.#ended ??= this.#pair.start({ partitions }).ended
    await time.pass(1)
    const requests = this.#waiting.request.splice(0)
    let asked: InitiatorMessage | undefined
    for (const { message, rows } of await messagesIn(requests, sessionMethod.input)) {
      asked = message
      this.#print(`n1 -> n2 ${message.step.case}`, [...rows, ...describeRequest(message)])
    }
    for (const { arrive } of requests) arrive()
    await time.pass(1)
    const responses = this.#waiting.response.splice(0)
    for (const { message, rows } of await messagesIn(responses, sessionMethod.output)) {
      const details = [...rows, ...describeResponse(message, asked ?? assert.fail('no request'))]
      this.#print(`n1 <- n2 ${message.step.case ?? 'page'}`, details)
    }
    for (const { arrive } of fate === 'lost' ? [] : responses) arrive()
    if (fate === 'lost') {
      this.#pair.breakLink()
      this.#events.push(`the stream breaks; the session has ${(await this.#ended).end}`)
      this.#ended = null
    }
    await time.pass(1)
    return this.#events.splice(0)
  }

  async outcome(): Promise<string[]> {
    const { end, counters, partitions } = await this.#pair.time.until(
      this.#ended ?? assert.fail('no session')
    )
    return [
      `${end}: ${[...partitions].map(([id, { verdict }]) => `${id} ${verdict}`).join(', ')}`,
      `${counters.differences} key(s) differed, ${counters.rowsSent} rows sent, ${counters.rowsReceived} received`,
      `${counters.roundTrips} round trips, ${counters.indexBytes} index bytes`
    ]
  }

  #print(title: string, details: readonly string[]): void {
    this.#events.push(title, ...details.map((line) => `    ${line}`))
  }
}

/** Decodes the messages of some packets, each with the rows of its page. */
async function messagesIn<Schema extends typeof sessionMethod.input | typeof sessionMethod.output>(
  packets: readonly Packet[],
  schema: Schema
) {
  const all = packets.flatMap(({ bytes }) => (bytes ? [decodeMessage(schema, bytes)] : []))
  const described = []
  for (const [i, message] of all.entries()) {
    if (message.chunk.length > 0) continue
    const receiveData = async () => Buffer.from(all[i + 1]?.chunk ?? [])
    const page: Page | undefined = message.page
    described.push({ message, rows: describeRows(await receivePage({ receiveData }, page)) })
  }
  return described
}

const testdata = new URL('testdata/', import.meta.url)

for (const file of readdirSync(testdata)) {
  test(file, () => {
    const story = new Story()
    return runTranscript(new URL(file, testdata), {
      fill: (input) => story.fill(input),
      put: ({ args }) => story.write(args, { value: Buffer.from(args[2] ?? '') }),
      delete: ({ args }) => story.write(args, { tombstone: true }),
      get: (input) => story.get(input),
      'round-trip': (input) => story.roundTrip(input),
      outcome: () => story.outcome()
    })
  })
}
