/**
 * Runs the stories in testdata/ on a simulated cluster of real nodes. Every message takes 1 ms and
 * disks take no time. Messages are decoded from the network and printed when they arrive.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { HintDelivery } from '../../../repair/hinted-handoff/hint-delivery.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { RequestOptions } from '../../../server/data/data-request.ts'
import type { Node } from '../../../server/node/node.ts'
import type { Request, Response } from '../../../server/peers/requests.ts'
import type { ReplicaCounts } from '../../../server/quorum/quorum.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import { hintOnDisk } from '../../simulator/checks/disk-inspection.ts'
import { bodiesIn } from '../../simulator/world/sent-messages.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'
import { type CommandInput, runTranscript } from '../../support/transcript.ts'

const bucket = 'shop'
const name = 'cart-2'
const key = keyOf(Buffer.from(bucket), Buffer.from(name))
/** Long enough for all nodes to notice a crash or a start. Hints wait for `deliver-hints`. */
const settleMs = 20_000

/** One client and one key. The client writes with the causal context of its last answer. */
class Story {
  readonly #cluster: SimCluster
  #context: string | undefined

  constructor({ options: { nodes, ...settings } }: CommandInput) {
    this.#cluster = new SimCluster({
      seed: 1,
      nodes: Number(nodes),
      latencyMs: { minMs: 1, maxMs: 1 },
      diskMs: { min: 0, max: 0 },
      settings: Object.entries(settings).map((setting) => setting.join('='))
    })
  }

  async begin(): Promise<string[]> {
    assert.ok(await this.#cluster.start())
    await this.#settle()
    const { ring } = this.#node('n1').cluster
    const list = ring.preferenceList(partitionOf(key.ringPosition, ring.partitions))
    return [`replicas: ${list.slice(0, 3).join(' ')}`, `fallbacks: ${list.slice(3).join(' ')}`]
  }

  put({ args: [via, value = ''], options }: CommandInput): Promise<string[]> {
    const content = { value: Buffer.from(value), contentType: 'text/plain', meta: [] }
    const request = { ...content, ...requestOptions(options), context: this.#context }
    return this.#record(async () => {
      const reply = await this.#node(via).data.put(bucket, name, request)
      this.#context = reply.context
      return `stored ${showCounts(reply)}`
    })
  }

  get({ args: [via], options }: CommandInput): Promise<string[]> {
    return this.#record(async () => {
      const view = await this.#node(via).data.get(bucket, name, requestOptions(options))
      this.#context = view.context ?? undefined
      return `${showVersions(view.siblings)} ${showCounts(view)}`
    })
  }

  async makeConsistent(): Promise<string[]> {
    await this.#cluster.settle(changeBucket(this.#node('n1'), bucket, { type: 'consistent' }))
    await this.#settle()
    return []
  }

  /** Each argument is a client, `value@node`, that writes its value if the key has none. */
  claim({ args }: CommandInput): Promise<string[]> {
    const claim = ([value = '', via]: string[]) => {
      const content = { value: Buffer.from(value), contentType: 'text/plain', meta: [] }
      return this.#node(via)
        .data.put(bucket, name, { ...content, conditions: { ifNoneMatch: '*' } })
        .then(
          ({ revision }) => `${value}: revision ${revision}`,
          (thrown: unknown) => `${value}: ${AnnealError.from(thrown).code}`
        )
    }
    return this.#record(async () =>
      (await Promise.all(args.map((one) => claim(one.split('@'))))).join(', ')
    )
  }

  deliverHints({ args: [id] }: CommandInput): Promise<string[]> {
    return this.#record(() =>
      this.#node(id)
        .handoff.delivery.flush()
        .then(() => 'done')
    )
  }

  async change({ args }: CommandInput, action: (host: SimNode) => unknown): Promise<string[]> {
    for (const host of this.#cluster.nodes) if (args.includes(host.id)) action(host)
    await this.#settle()
    return []
  }

  delay({ args: [a = '', b = '', ms] }: CommandInput): string[] {
    this.#cluster.network.setLatency(a, b, { minMs: Number(ms), maxMs: Number(ms) })
    return []
  }

  show(): string[] {
    return this.#cluster.nodes.map(({ id, node, disk }) => {
      if (node === null) return `${id}: down`
      const row = storedRow(node.store, node.data.checkKey(bucket, name))
      const held = !row ? [] : [`row ${showVersions(row.versions)}`]
      for (const target of node.handoff.store.targets) {
        const hint = hintOnDisk(disk, target, key)
        if (hint.length > 0) held.push(`hint for ${target} ${showVersions(hint)}`)
      }
      return `${id}: ${held.join(', ') || '-'}`
    })
  }

  /** Other clients keep the links in use. On an idle node, a read would first ask the other nodes for hints. */
  async #settle(): Promise<void> {
    for (let ms = 0; ms < settleMs; ms += 1000) {
      for (const { node } of this.#cluster.nodes) node?.peers.noteClient()
      await this.#cluster.time.advance(1000)
    }
  }

  #node(id: string | undefined): Node {
    return this.#cluster.nodeAt(this.#cluster.nodes.findIndex((host) => host.id === id))
  }

  /** Lists the messages that a request causes, and the answer to the client, in order of time. */
  async #record(request: () => Promise<string>): Promise<string[]> {
    const { network, time } = this.#cluster
    const startMs = time.nowMs
    const now = () => `${String(Math.round(time.nowMs - startMs)).padStart(3)} ms`
    const lines: string[] = []
    network.onReceive = (from, to, message, about) => {
      for (const body of bodiesIn(message, about)) {
        const text = this.#showAnnouncement(body, from, to) ?? showMessage(body)
        if (text !== null) lines.push(`${now()}  ${from} -> ${to}  ${text}`)
      }
    }
    const answered = request()
      .catch((thrown: unknown) => `error: ${AnnealError.from(thrown).message}`)
      .then((answer) => lines.push(`${now()}  result    ${answer}`))
    await this.#cluster.settle(answered)
    await time.advance(500)
    network.onReceive = null
    return lines.sort()
  }

  /** A heartbeat is shown only if it tells its receiver of new hints. */
  #showAnnouncement(body: Request | Response, from: string, to: string): string | null {
    if (body.kind !== 'ping') return null
    const partition = partitionOf(key.ringPosition, this.#cluster.partitions)
    const { peers, cluster } = this.#node(to)
    if (cluster.ring.replicas(partition).includes(from)) return null
    const held = body.hints.find(
      ({ target }) => target !== to && !peers.hintHolders(target, partition).includes(from)
    )
    return held === undefined ? null : `ping: I hold hints for ${held.target}`
  }
}

function showMessage(body: Request | Response): string | null {
  switch (body.kind) {
    case 'stamp':
      return 'stamp a write'
    case 'coordinate':
      return `coordinate ${Buffer.from(body.value)} w=${body.writeQuorum}`
    case 'coordinateRead':
      return `coordinateRead r=${body.readQuorum}`
    case 'readCoordinated':
      return `readCoordinated ${showObject(body.object)}`
    case 'replicate':
      return `replicate ${showObject(body.object)}${body.isHint ? ', from a hint' : ''}`
    case 'storeHint':
      return `storeHint for ${body.target} ${showObject(body.object)}`
    case 'read':
      return `read${body.fallback ? ' hints' : ''}${body.objectHash.length > 0 ? ', with my hash' : ''}`
    case 'readReply':
      return `readReply ${body.same ? 'same' : showObject(body.object)}`
    case 'propose':
      return `propose ${body.function}`
    case 'prepare':
    case 'readAccepted':
      return `${body.kind} ballot ${body.ballot}`
    case 'confirm':
      return `confirm ballot ${body.ballots.join(' ')}`
    case 'accept':
      return `accept ${showObject(body.object)}`
    case 'vote': {
      const row = body.same
        ? ', same'
        : body.object.length > 0
          ? `, ${showObject(body.object)}`
          : ''
      return body.granted
        ? `granted${row}`
        : `${body.refused ? 'refused, ' : ''}my promise is ${body.promise}`
    }
    case 'coordinated':
    case 'stamped':
    case 'resign':
    case 'proposed':
    case 'acknowledged':
    case 'failure':
      return body.kind
    default:
      return null
  }
}

function showObject(object: Uint8Array): string {
  return showVersions(object.length === 0 ? [] : decodeForeignObject(object))
}

function showVersions(versions: Versions): string {
  const values = `[${versions.map(({ value }) => Buffer.from(value ?? [])).join(' | ')}]`
  const acceptance = versions[0]?.acceptance
  return acceptance
    ? `${values} ballot ${acceptance.ballot} revision ${acceptance.revision}`
    : values
}

function showCounts({ asked, answered, hinted }: ReplicaCounts): string {
  return `(asked=${asked} answered=${answered} hinted=${hinted})`
}

function requestOptions({ r = '2', w = '2', sloppy }: CommandInput['options']): RequestOptions {
  return { r: Number(r), w: Number(w), sloppy: sloppy !== 'false' }
}

for (const file of ['quorum-read.txt', 'hinted-write.txt', 'consistent-key.txt']) {
  test(file, (t) => {
    // Background delivery runs on a jittered timer. The stories say when hints are delivered.
    t.mock.method(HintDelivery.prototype, 'schedulePoll', () => {})
    let story: Story
    return runTranscript(new URL(`testdata/${file}`, import.meta.url), {
      cluster: (input) => {
        story = new Story(input)
        return story.begin()
      },
      put: (input) => story.put(input),
      get: (input) => story.get(input),
      'make-consistent': () => story.makeConsistent(),
      claim: (input) => story.claim(input),
      crash: (input) => story.change(input, (host) => host.crash()),
      start: (input) => story.change(input, (host) => host.start()),
      delay: (input) => story.delay(input),
      'deliver-hints': (input) => story.deliverHints(input),
      show: () => story.show()
    })
  })
}
