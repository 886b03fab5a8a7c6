import type { RandomSource } from '../../../core/ports.ts'
import { type ClusterKeys, deriveKeys } from '../../../core/secrets.ts'
import {
  AcceptorHandshake,
  type AcceptorHandshakeOptions,
  DialerHandshake,
  decodeHandshake,
  type Greeting,
  type HandshakeOptions,
  type HandshakeOutcome,
  spokenVersions
} from '../../../server/peers/handshake.ts'
import { encodeGreeting } from '../../server/peers/greetings.ts'
import { ownCluster } from '../../server/peers/own-cluster.ts'
import { type FuzzTarget, mustHold, type Verdict } from './fuzz-target.ts'
import { mutateMessages, packMessages, unpackMessages } from './message-list.ts'

/** Repeats its nonces, so that a handshake can be recorded once and mutated many times. */
function fixedRandom(byte: number): RandomSource {
  return { bytes: (length) => Buffer.alloc(length, byte), fraction: () => 0.5 }
}

const clusterName = 'fuzzed'
const keys = await deriveKeys(clusterName, 'secret')
const otherKeys = await deriveKeys(clusterName, 'another secret')

interface Who {
  readonly nodeId: string
  readonly nonce: number
  readonly keys?: ClusterKeys
  readonly clusterName?: string
  readonly partitions?: number
  readonly replicas?: string
}

function optionsOf({ nodeId, nonce, ...rest }: Who): HandshakeOptions {
  const self = {
    ...spokenVersions,
    clusterName: rest.clusterName ?? clusterName,
    partitions: rest.partitions ?? 256,
    replicas: rest.replicas ?? 'replication.n 3',
    nodeId,
    release: '1.2.3',
    process: Buffer.alloc(16, nonce),
    peerAddress: `${nodeId}:9801`
  }
  return { self, cluster: withoutData, keys: rest.keys ?? keys, random: fixedRandom(nonce) }
}

/** The cluster of a node without data. */
export const withoutData = ownCluster(null)

const self: Who = { nodeId: 'self', nonce: 1 }
const selfOptions = optionsOf(self)

const clock = { now: () => 0, monotonic: () => 0 }
const withoutPeers = { clock, isTaken: () => false }

/** The accepting node of all targets. */
const acceptorOptions: AcceptorHandshakeOptions = {
  ...selfOptions,
  ...withoutPeers,
  isTaken: (nodeId) => nodeId === 'taken'
}
/** The dialing node of all targets. */
export const dialerOptions: HandshakeOptions = selfOptions

const peers: readonly Who[] = ['a', 'b', 'node-3', 'x'.repeat(64)].map((nodeId, index) => {
  return { nodeId, nonce: 2 + index }
})
// An acceptor refuses this node because its id is taken. A dialer accepts it.
const takenId: Who = { nodeId: 'taken', nonce: 23 }
const strangers: readonly Who[] = [
  { nodeId: 'a', nonce: 20, keys: otherKeys },
  { nodeId: 'a', nonce: 21, clusterName: 'other' },
  { nodeId: 'a', nonce: 22, partitions: 64 },
  { nodeId: 'a', nonce: 24, replicas: 'replication.n 2' },
  takenId,
  self
]

interface Conversation {
  readonly dialed: readonly Uint8Array[]
  readonly accepted: readonly Uint8Array[]
}

function converse(dialerOf: HandshakeOptions, acceptorOf: AcceptorHandshakeOptions): Conversation {
  const dialer = new DialerHandshake(dialerOf)
  const acceptor = new AcceptorHandshake(acceptorOf)
  const dialed: Uint8Array[] = [dialer.start()]
  const accepted: Uint8Array[] = []
  for (let turn = 0; turn < dialed.length; turn++) {
    const answer = acceptor.receive(dialed[turn] ?? Buffer.alloc(0))
    if (answer.send === null) break
    accepted.push(answer.send)
    const next = dialer.receive(answer.send)
    if (next.send !== null) dialed.push(next.send)
  }
  return { dialed, accepted }
}

/** Returns the messages that a legitimate dialer sends to the acceptor. */
function dialedBy(peer: number): readonly Uint8Array[] {
  return converse(optionsOf(peers[peer] ?? self), acceptorOptions).dialed
}

/** Returns the messages that a legitimate acceptor sends to the dialer. */
function answeredBy(peer: number): readonly Uint8Array[] {
  const options = optionsOf(peers[peer] ?? self)
  return converse(dialerOptions, { ...options, ...withoutPeers }).accepted
}

const detailCharactersMax = 1000

function checkOutcome(outcome: HandshakeOutcome): void {
  if (outcome.send !== null) {
    const { case: step } = decodeHandshake(outcome.send)
    mustHold((outcome.kind === 'refused') === (step === 'refused'), 'who refuses says so')
  }
  if (outcome.kind !== 'refused') return
  mustHold(outcome.detail !== '' || outcome.send === null, 'a refusal says why')
  mustHold(outcome.detail.length <= detailCharactersMax, 'a refusal does not repeat all that came')
}

/** Feeds messages until the handshake is over. */
function play(
  handshake: { receive(message: Uint8Array): HandshakeOutcome },
  messages: readonly Buffer[]
): Greeting | null {
  for (const message of messages) {
    const outcome = handshake.receive(message)
    checkOutcome(outcome)
    if (outcome.kind === 'ready') {
      mustHold(outcome.peer !== null, 'no peer passes without a greeting')
      return outcome.peer
    }
    if (outcome.kind === 'refused') return null
  }
  return null
}

const idOf = (greeting: Greeting): string => encodeGreeting(greeting).toHex()
const greetingsOfPeers = new Set(
  [...peers, takenId].map((peer) => idOf(new DialerHandshake(optionsOf(peer)).greeting))
)

/**
 * Mutated handshakes contain only the proofs of real peers. Any other greeting that passes was accepted without a
 * proof.
 */
function verdictOn(peer: Greeting | null): Verdict {
  if (peer === null) return 'refused'
  mustHold(greetingsOfPeers.has(idOf(peer)), 'no peer passes with a greeting that was altered')
  return 'accepted'
}

export function acceptorHandshakeTarget(): FuzzTarget {
  const corpus = peers.map((_, index) => packMessages(dialedBy(index)))
  const others = strangers.map((who) =>
    packMessages(converse(optionsOf(who), acceptorOptions).dialed)
  )
  const echoes = peers.map((_, index) => packMessages(answeredBy(index)))
  const run = (input: Buffer): Verdict =>
    verdictOn(play(new AcceptorHandshake(acceptorOptions), unpackMessages(input)))
  const donors = [...others, ...echoes]
  return { name: 'acceptor-handshake', corpus, donors, mutate: mutateMessages, run }
}

export function dialerHandshakeTarget(): FuzzTarget {
  const corpus = peers.map((_, index) => packMessages(answeredBy(index)))
  const others = strangers.map((who) => {
    const acceptor = { ...optionsOf(who), ...withoutPeers }
    return packMessages(converse(dialerOptions, acceptor).accepted)
  })
  const echoes = peers.map((_, index) => packMessages(dialedBy(index)))
  const run = (input: Buffer): Verdict =>
    verdictOn(play(new DialerHandshake(dialerOptions), unpackMessages(input)))
  const donors = [...others, ...echoes]
  return { name: 'dialer-handshake', corpus, donors, mutate: mutateMessages, run }
}
