import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { test } from 'node:test'
import {
  decodeRequest,
  decodeResponse,
  type RequestFrame,
  type Respond
} from '../../../repair/anti-entropy/messages.ts'
import type { SessionOutcome } from '../../../repair/anti-entropy/session-outcome.ts'
import { hashContent, type Version } from '../../../storage/versions/version.ts'
import { type CommandInput, runTranscript } from '../../support/transcript.ts'
import { describeRequest, describeResponse, describeVersions } from './describe-messages.ts'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair, stepOf } from './pair.ts'

const partitions = [0, 1, 2, 3]

/** Two replicas whose requests wait until the transcript delivers them. n1 is the initiator. */
class Story {
  readonly #nodes = {
    n1: new MemoryReplica(partitions.length),
    n2: new MemoryReplica(partitions.length)
  }
  readonly #pair = new Pair(this.#nodes.n1, this.#nodes.n2)
  readonly #toResponder = this.#pair.deliver.bind(this.#pair)
  readonly #queue: { frame: RequestFrame; respond: Respond }[] = []
  readonly #events: string[] = []
  #onRequest = () => {}
  #ended: Promise<SessionOutcome> | null = null
  #counter = 0

  constructor() {
    this.#pair.deliver = (frame, respond) => {
      if (stepOf(frame) === 'keepAlive') return this.#toResponder(frame, respond)
      this.#queue.push({ frame, respond })
      this.#onRequest()
    }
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

  /** Delivers n1's next request, and starts the session first if necessary. */
  async roundTrip({ options: { response: fate } }: CommandInput): Promise<string[]> {
    const { time } = this.#pair
    this.#ended ??= this.#pair.start({ partitions }).ended
    const sent = Promise.withResolvers<void>()
    this.#onRequest = sent.resolve
    if (this.#queue.length === 0) await time.until(Promise.race([sent.promise, this.#ended]))
    const { frame, respond } = this.#queue.shift() ?? assert.fail('the session has ended')
    const request = decodeRequest(frame)
    this.#print(`n1 -> n2 #${request.number} ${request.step.case}`, describeRequest(request))
    const reply = await time.until(
      new Promise<Parameters<Respond>[0]>((resolve) => this.#toResponder(frame, resolve))
    )
    assert.ok(reply.kind === 'antiEntropyReply')
    const response = decodeResponse(reply)
    this.#print(
      `n1 <- n2 #${request.number} ${fate ?? response.step.case}`,
      describeResponse(response, request)
    )
    if (fate !== 'lost') respond(reply)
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
