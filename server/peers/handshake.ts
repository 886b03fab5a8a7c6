import { ByteWriter, equalBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { Clock, RandomSource } from '../../core/ports.ts'
import type { ClusterKeys } from '../../core/secrets.ts'
import { describeOtherCluster, type OwnCluster } from './foreign-cluster.ts'
import { agreedVersion, describeGap, type VersionRange } from './protocol-versions.ts'
import {
  createGreeting,
  decodeHandshake,
  encodeFirstGreeting,
  encodeGreeting,
  encodeHandshake,
  type Greeting,
  type HandshakeStep
} from './wire/handshake-codec.ts'

const nonceBytes = 16

/** What a node says of itself to every peer. */
export interface SelfDescription extends VersionRange {
  readonly clusterName: string
  readonly partitions: number
  /** The setting that says how many replicas a key has: `replication.n 3`, `replication.regions eu=2,us=1`. */
  readonly replicas: string
  readonly nodeId: string
  readonly release: string
  /** Random, drawn once a process. */
  readonly process: Uint8Array
  /** Where the other nodes reach this one. */
  readonly peerAddress: string
}

export interface HandshakeOptions {
  readonly self: SelfDescription
  readonly cluster: OwnCluster
  readonly keys: ClusterKeys
  readonly random: RandomSource
}

/** The other side, once it was found to fit. */
export interface AgreedPeer {
  readonly peer: Greeting
  /** The version of the peer protocol that both sides speak from now on. */
  readonly version: number
}

/** What to do after a handshake message: `send` goes out first, where there is one. */
export type HandshakeOutcome =
  | { readonly kind: 'continue'; readonly send: Uint8Array }
  | ({
      readonly kind: 'ready'
      readonly send: Uint8Array | null
      /** What the monotonic clock of the peer has said; null on the accepting side, which is not told. */
      readonly clockMs: number | null
    } & AgreedPeer)
  | {
      readonly kind: 'refused'
      readonly send: Uint8Array | null
      readonly code: RefusalCode
      readonly detail: string
    }

export type RefusalCode =
  | 'protocol'
  | 'cluster_name'
  | 'partitions'
  | 'replicas'
  | 'cluster_id'
  | 'secret'
  | 'same_id'
  | 'itself'
  | 'malformed'

type Roles = 'dialer' | 'acceptor'

/**
 * The dialing side: Hello, then the acceptor's proof is checked before this side proves anything itself. Neither side
 * acts on any other message before both know that the other has the cluster secret.
 */
export class DialerHandshake {
  readonly #options: HandshakeOptions
  readonly greeting: Greeting
  #peer: AgreedPeer | null = null

  constructor(options: HandshakeOptions) {
    this.#options = options
    this.greeting = greet(options)
  }

  start(): Uint8Array {
    return encodeHandshake({ step: 'hello', greeting: this.greeting })
  }

  receive(message: Uint8Array): HandshakeOutcome {
    const step = decode(message)
    if (step === null) return refuse('malformed', 'the peer does not speak this protocol')
    if (step.step === 'refused') return refusedByPeer(step.code, step.detail)
    if (step.step === 'welcome' && this.#peer === null) {
      return this.#welcomed(step.greeting, step.proof)
    }
    if (step.step === 'accepted' && this.#peer !== null) {
      return { kind: 'ready', send: null, ...this.#peer, clockMs: step.clockMs }
    }
    return refuse('malformed', `${step.step} is out of order in a handshake`)
  }

  #welcomed(peer: Greeting, theirProof: Uint8Array): HandshakeOutcome {
    const version = agreedVersion(this.greeting, peer)
    if (version === null) return refuse('protocol', describeGap(peer, this.greeting))
    const refusal = disagreement(this.#options.cluster, this.greeting, peer)
    if (refusal !== null) return refusal
    const { keys } = this.#options
    if (!equalBytes(theirProof, prove(keys, 'acceptor', this.greeting, peer))) {
      return refuse(
        'secret',
        `the secret of node ${peer.nodeId} is not the secret of node ${this.#options.self.nodeId}: give both the same cluster.secret`
      )
    }
    this.#peer = { peer, version }
    const proof = prove(keys, 'dialer', this.greeting, peer)
    return { kind: 'continue', send: encodeHandshake({ step: 'proof', proof }) }
  }
}

export interface AcceptorHandshakeOptions extends HandshakeOptions {
  readonly clock: Clock
  /** Whether a greeting's nonce was sent by this very process, which then has dialed itself. */
  isOwnNonce(nonce: Uint8Array): boolean
  /** Whether another process that goes by this id is up. */
  isTaken(nodeId: string, process: Uint8Array): boolean
}

/** The accepting side: answers a Hello with its own greeting and proof, then checks the dialer's proof. */
export class AcceptorHandshake {
  readonly #options: AcceptorHandshakeOptions
  readonly #greeting: Greeting
  #peer: AgreedPeer | null = null

  constructor(options: AcceptorHandshakeOptions) {
    this.#options = options
    this.#greeting = greet(options)
  }

  receive(message: Uint8Array): HandshakeOutcome {
    const step = decode(message)
    if (step === null) return refuse('malformed', 'the peer does not speak this protocol')
    if (step.step === 'refused') return refusedByPeer(step.code, step.detail)
    if (step.step === 'hello' && this.#peer === null) return this.#greeted(step.greeting)
    if (step.step === 'proof' && this.#peer !== null) return this.#proven(this.#peer, step.proof)
    return refuse('malformed', `${step.step} is out of order in a handshake`)
  }

  #greeted(peer: Greeting): HandshakeOutcome {
    const { keys } = this.#options
    if (this.#options.isOwnNonce(peer.nonce)) return refuse('itself', 'a node has dialed itself')
    const version = agreedVersion(this.#greeting, peer)
    if (version === null) return refuse('protocol', describeGap(peer, this.#greeting))
    const refusal = disagreement(this.#options.cluster, this.#greeting, peer)
    if (refusal !== null) return refusal
    if (this.#options.isTaken(peer.nodeId, peer.process)) return sameId(peer.nodeId)
    this.#peer = { peer, version }
    const proof = prove(keys, 'acceptor', peer, this.#greeting)
    return {
      kind: 'continue',
      send: encodeHandshake({ step: 'welcome', greeting: this.#greeting, proof })
    }
  }

  #proven(agreed: AgreedPeer, theirProof: Uint8Array): HandshakeOutcome {
    const { peer } = agreed
    const { self, keys, clock } = this.#options
    if (!equalBytes(theirProof, prove(keys, 'dialer', peer, this.#greeting))) {
      return refuse(
        'secret',
        `the secret of node ${peer.nodeId} is not the secret of node ${self.nodeId}: give both the same cluster.secret`
      )
    }
    const accepted = encodeHandshake({ step: 'accepted', clockMs: clock.monotonic() })
    return { kind: 'ready', send: accepted, ...agreed, clockMs: null }
  }
}

function greet({ self, cluster, random }: HandshakeOptions): Greeting {
  const { ids, sealed } = cluster.identity
  return createGreeting({
    ...self,
    clusterIds: [...ids],
    sealed,
    nonce: random.bytes(nonceBytes)
  })
}

function disagreement(
  cluster: OwnCluster,
  self: Greeting,
  peer: Greeting
): HandshakeOutcome | null {
  if (peer.clusterName !== self.clusterName) {
    return refuse(
      'cluster_name',
      `node ${peer.nodeId} belongs to the cluster "${peer.clusterName}", node ${self.nodeId} to "${self.clusterName}": check cluster.name and the seeds`
    )
  }
  if (peer.partitions !== self.partitions) {
    return refuse(
      'partitions',
      `node ${peer.nodeId} has cluster.partitions ${peer.partitions}, node ${self.nodeId} has ${self.partitions}: the number is fixed when a cluster is created and must be the same everywhere`
    )
  }
  if (peer.replicas !== self.replicas) {
    return refuse(
      'replicas',
      `node ${peer.nodeId} has ${peer.replicas}, node ${self.nodeId} has ${self.replicas}: how many replicas a key has is fixed when a cluster is created and must be the same everywhere`
    )
  }
  const otherCluster = describeOtherCluster(cluster, self, peer)
  if (otherCluster !== null) return refuse('cluster_id', otherCluster)
  return peer.nodeId === self.nodeId ? sameId(self.nodeId) : null
}

function sameId(id: string): HandshakeOutcome {
  return refuse('same_id', `there are two nodes with the id ${id}: give each an id of its own`)
}

function prove(keys: ClusterKeys, role: Roles, dialer: Greeting, acceptor: Greeting): Uint8Array {
  const isFirstRelease = [dialer, acceptor].some((side) => side.latestProtocolVersion === 0)
  const encode = isFirstRelease ? encodeFirstGreeting : encodeGreeting
  const writer = new ByteWriter()
  writer.string(role).lengthPrefixed(encode(dialer)).lengthPrefixed(encode(acceptor))
  return keys.handshake(writer.finish())
}

function refuse(code: RefusalCode, detail: string): HandshakeOutcome {
  return { kind: 'refused', code, detail, send: encodeHandshake({ step: 'refused', code, detail }) }
}

const refusalCodes: ReadonlySet<string> = new Set<RefusalCode>([
  'protocol',
  'cluster_name',
  'partitions',
  'replicas',
  'cluster_id',
  'secret',
  'same_id',
  'itself',
  'malformed'
])

function refusedByPeer(code: string, detail: string): HandshakeOutcome {
  const known = refusalCodes.has(code) ? (code as RefusalCode) : 'malformed'
  return { kind: 'refused', code: known, detail: detail.slice(0, 500), send: null }
}

function decode(message: Uint8Array): HandshakeStep | null {
  try {
    return decodeHandshake(message)
  } catch (thrown) {
    if (thrown instanceof DecodeError) return null
    throw thrown
  }
}
