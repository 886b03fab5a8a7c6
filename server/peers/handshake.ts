/** Authenticates two nodes to each other, once for each connection. A stranger never gets past it, and so can call no method. */
import { create, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { ByteWriter, equalBytes, noBytes, ownBytes } from '../../core/bytes.ts'
import { checkInput, DecodeError, tryDecode } from '../../core/errors.ts'
import { featureLevelProblem, latestFeatureLevel } from '../../core/feature-level.ts'
import { messageBytesMax } from '../../core/limits.ts'
import { compareReleases } from '../../core/order.ts'
import type { Channel, Clock, Connection, RandomSource } from '../../core/ports.ts'
import {
  acceptedKeys,
  type ClusterKeys,
  equalDigests,
  type SecretKeys
} from '../../core/secrets.ts'
import {
  type Handshake,
  HandshakeSchema,
  type Hello,
  HelloSchema
} from '../../proto/gen/anneal/peer/v1/handshake_pb.ts'
import { validateClusterId } from '../cluster/cluster-metadata.ts'
import {
  foreignClusterReason,
  foreignSeedReason,
  misdialedReason,
  type OwnCluster,
  wrongAddressReason
} from './foreign-cluster.ts'
import { checkClock } from './request-codec.ts'

/**
 * What this program speaks. Nodes with different protocol versions refuse each other, so an addition to the protocol gets a
 * new feature level instead. See docs/internals/membership.md#the-peer-protocol.
 */
export const spokenVersions = { protocolVersion: 18, featureLevelMax: latestFeatureLevel }

/** The earliest release whose nodes can share a cluster with this one. */
export const oldestPeerRelease = '0.9.0'

export const handshakeTimeoutMs = 5000
export const unknownProtocol =
  'the peer does not speak this protocol: it is no Anneal node, or its release is too old'
const nonceBytes = 16
const seedsMax = 16
const detailCharsMax = 500
/** Refusals and logs quote the greeting of an unauthenticated sender, so its fields are short. */
const greetingTextMax = 256
const greetingBytesMax = 64

/** A node's description of itself, including any fields that a later release has added. */
export type Greeting = Hello

/** One message of a handshake. `case` is its name in handshake.proto. */
export type HandshakeStep = Handshake['step']

/** The fields of a greeting that are constant for a process. */
export type SelfDescription = Pick<
  Greeting,
  | 'protocolVersion'
  | 'featureLevelMax'
  | 'clusterName'
  | 'partitions'
  | 'replicas'
  | 'nodeId'
  | 'release'
  | 'process'
  | 'peerAddress'
> & { readonly needsTokens?: boolean }

export interface HandshakeOptions {
  readonly self: SelfDescription
  readonly cluster: OwnCluster
  readonly keys: ClusterKeys
  readonly random: RandomSource
}

export interface AcceptorHandshakeOptions extends HandshakeOptions {
  readonly clock: Clock
  /** Whether another process with this node id is up. */
  isTaken(nodeId: string, process: Uint8Array): boolean
}

/**
 * The result of a handshake message. The caller sends `send` first. `alias` means that the dialed address has led to a node
 * that the dialer reaches at another address, so the dialer closes the connection.
 */
export type HandshakeOutcome =
  | { kind: 'continue'; send: Uint8Array }
  | { kind: 'ready'; send: Uint8Array | null; peer: Greeting; acceptorClockMs: number }
  | { kind: 'alias'; send: null; peer: Greeting }
  | Refusal

interface Refusal {
  readonly kind: 'refused'
  readonly send: Uint8Array | null
  readonly code: RefusalCode
  readonly detail: string
}

const refusalCodes = [
  'protocol',
  'feature_level',
  'cluster_name',
  'partitions',
  'replicas',
  'cluster_id',
  'secret',
  'tls',
  'same_id',
  'address',
  'itself',
  'malformed'
] as const

export type RefusalCode = (typeof refusalCodes)[number]

/** Runs one side of a handshake until it has succeeded or is refused. Resolves with null if the connection closes first. */
export async function shakeHands(
  connection: Connection,
  side: DialerHandshake | AcceptorHandshake
): Promise<Exclude<HandshakeOutcome, { kind: 'continue' }> | null> {
  for (;;) {
    const message = await connection.receive()
    if (message === null) return null
    const outcome = side.receive(message, connection.binding)
    if (outcome.send !== null) await connection.send(outcome.send)
    if (outcome.kind !== 'continue') return outcome
  }
}

/**
 * The dialing side of hello, welcome, proof, accepted. Both sides prove that they know the cluster
 * secret, the acceptor first. The proofs cover a fresh nonce of each side, so a recorded connection cannot be replayed. They
 * also cover the channel binding, so they are of no use on another connection. Without that:
 *
 * 1. C is down, and a host without the secret takes its address.
 * 2. A dials C. The host passes A's greeting and proof on to B, over a connection of its own.
 * 3. B takes that connection for A's, and serves all its calls.
 *
 * A connection without TLS has no binding. So A also gives no proof to B at any other address than B's, once it knows B.
 */
export class DialerHandshake {
  readonly #options: HandshakeOptions
  readonly greeting: Greeting
  #agreed: Greeting | null = null

  constructor(options: HandshakeOptions, channel: Channel = 'small', dialedAddress = '') {
    this.#options = options
    this.greeting = { ...greet(options), isBulk: channel === 'bulk', dialedAddress }
  }

  start(): Uint8Array {
    return encodeHandshake({ case: 'hello', value: this.greeting })
  }

  receive(message: Uint8Array, binding: Uint8Array = noBytes): HandshakeOutcome {
    const step = tryDecode(() => decodeHandshake(message))
    if (step?.case === 'welcome' && step.value.hello && this.#agreed === null)
      return this.#onWelcome(step.value.hello, step.value.proof, binding)
    if (step?.case !== 'accepted' || this.#agreed === null) return unexpected(step)
    return { kind: 'ready', send: null, peer: this.#agreed, acceptorClockMs: step.value.clockMs }
  }

  #onWelcome(peer: Greeting, theirProof: Uint8Array, binding: Uint8Array): HandshakeOutcome {
    const { cluster, keys } = this.#options
    const self = this.greeting
    const refusal = refuseMismatch(cluster, self, peer)
    if (refusal !== null) return refusal
    if (!equalDigests(theirProof, prove(keys, 'acceptor', self, peer, binding)))
      return wrongProof(self, peer)
    const misplaced = wrongAddressReason(cluster, peer) ?? misdialedReason(cluster, self, peer)
    if (misplaced !== null) return refuse('address', misplaced)
    const foreign = foreignSeedReason(cluster, self, peer)
    if (foreign !== null) return refuse('cluster_id', foreign)
    const isKnown = cluster.memberAt(peer.peerAddress) === peer.nodeId
    if (isKnown && self.dialedAddress !== peer.peerAddress)
      return { kind: 'alias', send: null, peer }
    this.#agreed = peer
    const proof = prove(keys, 'dialer', self, peer, binding)
    return { kind: 'continue', send: encodeHandshake({ case: 'proof', value: { proof } }) }
  }
}

/** The accepting side of the handshake. */
export class AcceptorHandshake {
  readonly #options: AcceptorHandshakeOptions
  readonly greeting: Greeting
  #agreed: Greeting | null = null

  constructor(options: AcceptorHandshakeOptions) {
    this.#options = options
    this.greeting = greet(options)
  }

  receive(message: Uint8Array, binding: Uint8Array = noBytes): HandshakeOutcome {
    const step = tryDecode(() => decodeHandshake(message))
    if (this.#agreed !== null) {
      return step?.case === 'proof'
        ? this.#onProof(this.#agreed, step.value.proof, binding)
        : unexpected(step)
    }
    if (step?.case === 'hello') return this.#onHello(step.value, binding)
    // The text of a stranger's refusal must not reach the log or the status.
    return unexpected(step?.case === 'refused' ? null : step)
  }

  #onHello(peer: Greeting, binding: Uint8Array): HandshakeOutcome {
    const { cluster, keys, isTaken } = this.#options
    const self = this.greeting
    if (sharedKeys(keys, peer, self) === undefined) return refuseStranger(self, peer)
    if (equalBytes(peer.process, self.process)) return refuse('itself', 'a node has dialed itself')
    const refusal = refuseMismatch(cluster, self, peer)
    if (refusal !== null) return refusal
    if (isTaken(peer.nodeId, peer.process)) return sameId(peer.nodeId)
    const misplaced = wrongAddressReason(cluster, peer) ?? misdialedReason(cluster, peer, self)
    if (misplaced !== null) return refuse('address', misplaced)
    this.#agreed = peer
    const proof = prove(keys, 'acceptor', peer, self, binding)
    return {
      kind: 'continue',
      send: encodeHandshake({ case: 'welcome', value: { hello: self, proof } })
    }
  }

  #onProof(peer: Greeting, theirProof: Uint8Array, binding: Uint8Array): HandshakeOutcome {
    const { cluster, keys, clock } = this.#options
    const self = this.greeting
    if (!equalDigests(theirProof, prove(keys, 'dialer', peer, self, binding)))
      return wrongProof(self, peer)
    // A relay can hold the proof back until an empty node has entered its cluster.
    const misplaced = wrongAddressReason(cluster, peer) ?? misdialedReason(cluster, peer, self)
    if (misplaced !== null) return refuse('address', misplaced)
    const clockMs = clock.monotonic()
    const send = encodeHandshake({ case: 'accepted', value: { clockMs } })
    return { kind: 'ready', send, peer, acceptorClockMs: clockMs }
  }
}

function greet({ self, cluster, keys, random }: HandshakeOptions): Greeting {
  const clusterId = cluster.id ?? ''
  const seeds = cluster.id === null ? cluster.seeds().slice(0, seedsMax) : []
  const nonce = random.bytes(nonceBytes)
  return create(HelloSchema, {
    ...self,
    clusterId,
    featureLevel: cluster.featureLevel,
    seeds,
    nonce,
    secretDigests: acceptedKeys(keys).map(({ greeting }) => greeting(nonce))
  })
}

/** Returns a refusal unless the two nodes can be members of one cluster. */
function refuseMismatch(
  cluster: OwnCluster,
  self: Greeting,
  peer: Greeting
): HandshakeOutcome | null {
  if (peer.protocolVersion !== self.protocolVersion) {
    const older = peer.protocolVersion < self.protocolVersion ? peer : self
    const both = `${describeVersion(peer)}, ${describeVersion(self)}`
    return refuse('protocol', `${both}: upgrade node ${older.nodeId}`)
  }
  if (peer.clusterName !== self.clusterName) {
    const both = `node ${peer.nodeId} belongs to the cluster "${peer.clusterName}", node ${self.nodeId} to "${self.clusterName}"`
    return refuse('cluster_name', `${both}: check cluster.name and the seeds`)
  }
  if (peer.partitions !== self.partitions) {
    const both = `node ${peer.nodeId} has cluster.partitions ${peer.partitions}, node ${self.nodeId} has ${self.partitions}`
    return refuse(
      'partitions',
      `${both}: the number is fixed when a cluster is created, so start the new node with that of the cluster and an empty data directory`
    )
  }
  // Only two empty nodes must agree, because a node that joins a cluster adopts the cluster's setting.
  const isOverruled = self.clusterId !== '' || peer.clusterId !== ''
  if (peer.replicas !== self.replicas && !isOverruled) {
    const both = `node ${peer.nodeId} has ${peer.replicas}, node ${self.nodeId} has ${self.replicas}`
    return refuse(
      'replicas',
      `${both}: the initial members of a cluster must agree on the number of replicas`
    )
  }
  const foreign = foreignClusterReason(cluster, self, peer)
  if (foreign !== null) return refuse('cluster_id', foreign)
  const level = Math.max(self.featureLevel, peer.featureLevel)
  const lower = peer.featureLevelMax < self.featureLevelMax ? peer : self
  const problem = featureLevelProblem(`node ${lower.nodeId}`, lower.featureLevelMax, level)
  if (problem !== null) return refuse('feature_level', problem)
  if (compareReleases(peer.release, oldestPeerRelease) < 0) {
    const problem = `node ${peer.nodeId} runs release ${peer.release}, which cannot share a cluster with node ${self.nodeId}`
    const advice =
      'upgrade all nodes to each release in turn. Or stop all nodes, and start them with the newest release'
    return refuse('protocol', `${problem}: ${advice}`)
  }
  return peer.nodeId === self.nodeId ? sameId(self.nodeId) : null
}

function describeVersion({ nodeId, release, protocolVersion }: Greeting): string {
  return `node ${nodeId} of release ${release} speaks version ${protocolVersion} of the peer protocol`
}

function prove(
  keys: ClusterKeys,
  role: 'dialer' | 'acceptor',
  dialer: Greeting,
  acceptor: Greeting,
  binding: Uint8Array
): Uint8Array {
  const writer = new ByteWriter()
  writer
    .string(role)
    .lengthPrefixed(toBinary(HelloSchema, dialer))
    .lengthPrefixed(toBinary(HelloSchema, acceptor))
    .lengthPrefixed(binding)
  return (sharedKeys(keys, dialer, acceptor) ?? keys).handshake(writer.finish())
}

/** Tells a dialer without the secret nothing about this node. */
function refuseStranger(self: Greeting, peer: Greeting): Refusal {
  if (peer.protocolVersion !== self.protocolVersion) {
    const problem = `${describeVersion(peer)}, and the node that it dialed does not`
    return refuse('protocol', `${problem}: run the same release on both`)
  }
  const problem = `the secret of node ${peer.nodeId} is not the secret of the node that it dialed`
  return refuse('secret', `${problem}: give both the same cluster.secret`)
}

/** A node with another secret is refused before it gives a proof, so a wrong proof means that a third host is involved. */
function wrongProof(self: Greeting, peer: Greeting): Refusal {
  const problem = `the proof of node ${peer.nodeId} does not fit its connection with node ${self.nodeId}`
  const cause = 'Another host is relaying or altering the handshake'
  return refuse('secret', `${problem}. ${cause}: let a proxy between nodes pass TCP through`)
}

function sameId(id: string): HandshakeOutcome {
  return refuse('same_id', `there are two nodes with the id ${id}: give each an id of its own`)
}

function unexpected(step: HandshakeStep | null): HandshakeOutcome {
  if (step === null) return refuse('malformed', unknownProtocol)
  if (step.case !== 'refused') return refuse('malformed', `handshake: ${step.case} is out of order`)
  const code = refusalCodes.find((known) => known === step.value.code) ?? 'malformed'
  return { kind: 'refused', code, detail: step.value.detail.slice(0, detailCharsMax), send: null }
}

function refuse(code: RefusalCode, detail: string): Refusal {
  return {
    kind: 'refused',
    code,
    detail,
    send: encodeHandshake({ case: 'refused', value: { code, detail } })
  }
}

/**
 * Returns the keys of the first secret that both greetings name, in the order of the dialer's. Returns undefined if the
 * nodes share no secret.
 */
function sharedKeys(
  keys: ClusterKeys,
  dialer: Greeting,
  acceptor: Greeting
): SecretKeys | undefined {
  const shared = acceptedKeys(keys).filter((one) => positionIn(acceptor, one) >= 0)
  return shared
    .filter((one) => positionIn(dialer, one) >= 0)
    .sort((a, b) => positionIn(dialer, a) - positionIn(dialer, b))[0]
}

/** Whether an authenticated peer has another `cluster.secret`, and so keys its Merkle trees differently. */
export function hasOtherSecret(keys: ClusterKeys, peer: Greeting | null): boolean {
  return peer !== null && positionIn(peer, keys) !== 0
}

function positionIn({ nonce, secretDigests }: Greeting, keys: SecretKeys): number {
  const expected = keys.greeting(nonce)
  return secretDigests.findIndex((digest) => equalDigests(expected, digest))
}

export function encodeHandshake(
  step: Exclude<MessageInitShape<typeof HandshakeSchema>['step'], undefined>
): Uint8Array {
  return toBinary(HandshakeSchema, create(HandshakeSchema, { step }))
}

/** Decodes a message with its unknown fields, because the proofs cover them. Errors: DecodeError. */
export function decodeHandshake(bytes: Uint8Array): HandshakeStep {
  checkInput(bytes.length <= messageBytesMax.handshake, 'a step of the handshake is too long')
  let step: HandshakeStep
  try {
    // A copy, so that a long-lived greeting does not pin the socket's buffer.
    step = fromBinary(HandshakeSchema, ownBytes(bytes)).step
  } catch (thrown) {
    throw new DecodeError(`not a peer message: ${thrown}`)
  }
  checkInput(step.case !== undefined, 'a message that is not part of a handshake')
  if (step.case === 'hello') checkGreeting(step.value)
  if (step.case === 'welcome') checkGreeting(step.value.hello)
  if (step.case === 'accepted') checkClock(step.value.clockMs)
  return step
}

function checkGreeting(hello: Hello | undefined): void {
  checkInput(hello !== undefined, 'a welcome without a greeting')
  const { clusterName, replicas, nodeId, peerAddress, release, nonce, process } = hello
  const addresses = [peerAddress, hello.dialedAddress, ...hello.seeds]
  for (const text of [clusterName, replicas, nodeId, release, ...addresses]) {
    checkInput(text.length <= greetingTextMax, 'a text field of the greeting is too long')
  }
  for (const bytes of [nonce, process, ...hello.secretDigests]) {
    checkInput(bytes.length <= greetingBytesMax, 'a bytes field of the greeting is too long')
  }
  if (hello.clusterId !== '') validateClusterId(hello.clusterId)
}
