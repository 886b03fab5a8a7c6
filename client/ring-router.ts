/** Chooses the replicas of a key for a call (decision 0082). No call ever waits for anything in this file. */
import type { Answer } from './answer.ts'
import { loadPartitionOf, type PartitionOf } from './ring-position.ts'

/** In a request, the version of the ring that the client has. In a response, the node's version if it differs. */
export const ringVersionHeader = 'x-ring-version'

/** The response to `GET /ring`. */
interface RingJson {
  readonly version: string
  readonly cluster: string
  readonly members: readonly MemberJson[]
  /** For each partition, its replicas as indexes into `members`. The first is the usual proposer. */
  readonly partitions: readonly (readonly number[])[]
}

interface MemberJson {
  readonly id: string
  readonly http: string
  /** The address that all processes of its host share, if it differs from `http`. */
  readonly shared?: string
  readonly region: string
}

/** A member with its addresses as base URLs. An address is null if calls must not use it. */
interface Member {
  readonly id: string
  readonly region: string
  readonly url: string | null
  readonly sharedUrl: string | null
}

/** A member's advertised address. Calls use it only while it is `usable`. */
interface Address {
  readonly url: string
  /** The ids of the members that advertise it. A replacement may have the address of a former member. */
  ids: ReadonlySet<string>
  state: 'usable' | 'checking' | 'avoided'
  /** Whether the expected member has ever answered there. */
  hasAnswered: boolean
  /** How long the address was avoided the last time. */
  delayMs: number
  /** When an avoided address may be checked again, by `performance.now`. */
  checkAtMs: number
}

/** The requests that the router makes in the background. Both reject if the node does not answer in time. */
export interface RingRequests {
  fetchRing(node: string): Promise<Answer>
  /** Asks for `/readyz?quorum`. It must never send the access token. */
  identify(node: string): Promise<Answer>
}

/** In `RingJson`, the region of each member of a cluster that has no regions. */
const noRegion = ''
/** The least time between two fetches. Nodes disagree on the ring for a moment after each change. */
const refetchMs = 1000
const refetchAfterFailureMs = 15_000
const recheckMs = 2000
/**
 * The delay doubles up to this limit for an address that has never answered. Its node may only be restarting, but the
 * address may also be one of another network, such as that of a container.
 */
const recheckSilentMsMax = 10 * 60_000

/** With `auto`, routing starts only once members advertise all the URLs that the user has given. */
export type RoutingMode = 'always' | 'auto'

/** Keeps a copy of the ring, and tracks which of the members' addresses the client can use. */
export class RingRouter {
  readonly #given: readonly string[]
  readonly #requests: RingRequests
  #isOn: boolean
  /** A node sends its own version in reply to any other, so `none` makes the first answer start a fetch. */
  #version = 'none'
  #cluster: string | null = null
  #region: string | null = null
  #isFetching = false
  /** When the ring may be fetched again, by `performance.now`. */
  #fetchAtMs = 0
  #partitionOf: PartitionOf | null = null
  #addresses = new Map<string, Address>()
  /** For each partition, the addresses of its replicas in the client's region. Empty while routing is off. */
  #partitions: readonly (readonly Address[])[] = []

  /** `given` has the user's base URLs. */
  constructor(given: readonly string[], mode: RoutingMode, requests: RingRequests) {
    this.#given = given
    this.#isOn = mode === 'always'
    this.#requests = requests
  }

  /** The version of the ring that the client has. */
  get version(): string {
    return this.#version
  }

  /** Returns the base URLs of the key's usable replicas, the best first. It starts the checks of the others that are due. */
  chooseReplicas(bucket: string, key: string): readonly string[] {
    const partition = this.#partitionOf?.(bucket, key, this.#partitions.length)
    const replicas = partition === undefined ? [] : (this.#partitions[partition] ?? [])
    for (const address of replicas) {
      const isDue = address.state === 'avoided' && performance.now() >= address.checkAtMs
      if (isDue) void this.#check(address)
    }
    return usableUrls(replicas)
  }

  /** The base URLs of all usable members. */
  get members(): readonly string[] {
    return usableUrls([...this.#addresses.values()])
  }

  /** Keeps calls away from a node until it has passed another check. */
  avoid(node: string): void {
    const address = this.#addresses.get(node)
    if (address?.state === 'usable') setAside(address)
  }

  /** Fetches the ring in the background if the answer says that it has changed. */
  learnFrom({ node, headers }: Answer): void {
    const version = headers.get(ringVersionHeader) ?? this.#version
    const mayFetch = !this.#isFetching && performance.now() >= this.#fetchAtMs
    if (version !== this.#version && mayFetch) void this.#fetch(node)
  }

  async #fetch(node: string): Promise<void> {
    this.#isFetching = true
    try {
      const answer = await this.#requests.fetchRing(node)
      const ring = answer.json<RingJson>('version', 'cluster', 'members', 'partitions')
      // Another cluster may have taken over a member's address. Only the user's own addresses say which cluster is meant.
      if (ring.cluster !== this.#cluster && !this.#given.includes(node)) this.avoid(node)
      else this.#adopt(ring, answer.headers.get('x-coordinator'))
      if (this.#isOn) this.#partitionOf ??= await loadPartitionOf()
      this.#fetchAtMs = performance.now() + refetchMs
    } catch {
      // Calls work without the ring, and a later answer starts the next fetch.
      this.#fetchAtMs = performance.now() + refetchAfterFailureMs
    }
    this.#isFetching = false
  }

  /** Adopts a ring that the member with the id `source` has sent. */
  #adopt(ring: RingJson, source: string | undefined): void {
    const members: Member[] = ring.members.map(({ id, region, http, shared = http }) => ({
      id,
      region,
      url: this.#urlOf(http),
      sharedUrl: this.#urlOf(shared)
    }))
    const givenMembers = this.#given.map((given) =>
      members.find(({ url, sharedUrl }) => url === given || sharedUrl === given)
    )
    if (ring.cluster !== this.#cluster) this.#addresses.clear()
    this.#cluster = ring.cluster
    this.#version = ring.version
    if (givenMembers.every((member) => member !== undefined)) this.#isOn = true
    if (!this.#isOn) return
    // The client keeps the first region that it learns. A cluster without regions may get them later.
    if (this.#region === null || this.#region === noRegion) {
      const entry = givenMembers[0] ?? members.find(({ id }) => id === source)
      this.#region = entry?.region ?? null
    }
    this.#assignAddresses(members, ring.partitions)
  }

  /** Gives each partition the addresses of its replicas in the client's region. A known address keeps its state. */
  #assignAddresses(members: readonly Member[], partitions: RingJson['partitions']): void {
    const holders = new Set(partitions.flat())
    const addresses = new Map<string, Address>()
    const addressOfMember = members.map(({ url, region }, index) => {
      if (url === null || region !== this.#region || !holders.has(index)) return undefined
      const address = addresses.get(url) ?? this.#addresses.get(url) ?? this.#newAddress(url)
      address.ids = new Set(members.filter((other) => other.url === url).map(({ id }) => id))
      addresses.set(url, address)
      return address
    })
    this.#partitions = partitions.map((replicas) =>
      replicas.map((index) => addressOfMember[index]).filter((address) => address !== undefined)
    )
    this.#addresses = addresses
  }

  /** An address that the user has given is usable at once. Any other must pass a check first. */
  #newAddress(url: string): Address {
    const isGiven = this.#given.includes(url)
    const state = isGiven ? 'usable' : 'avoided'
    return { url, ids: new Set(), state, hasAnswered: isGiven, delayMs: 0, checkAtMs: 0 }
  }

  /**
   * Returns the base URL of an address, spelled as the user did. The scheme is the user's, so a ring cannot turn TLS off.
   * Returns null if calls must not use the address. It is then malformed, or it is a loopback address of a remote cluster,
   * which would name a process on the client's own machine.
   */
  #urlOf(http: string): string | null {
    const scheme = this.#given.some((url) => url.startsWith('https:')) ? 'https' : 'http'
    const text = `${scheme}://${http}`
    if (/[/\\@?#]/.test(http) || !URL.canParse(text)) return null
    const { origin } = new URL(text)
    if (isLoopback(origin) && !this.#given.some(isLoopback)) return null
    return this.#given.find((given) => withNumericHost(given) === withNumericHost(origin)) ?? origin
  }

  /** Makes an address usable if the expected member of the expected cluster answers there, and is not cut off. */
  async #check(address: Address): Promise<void> {
    address.state = 'checking'
    const answer = await this.#requests.identify(address.url).catch(() => null)
    const id = answer?.headers.get('x-coordinator')
    const isOfCluster = answer?.headers.get('x-cluster-id') === this.#cluster
    const isMember = isOfCluster && id !== undefined && address.ids.has(id)
    address.hasAnswered ||= isMember
    if (isMember && answer?.status === 200) address.state = 'usable'
    else setAside(address)
  }
}

/** Avoids an address, and doubles the delay before its next check. */
function setAside(address: Address): void {
  address.state = 'avoided'
  const delayMsMax = address.hasAnswered ? recheckMs : recheckSilentMsMax
  address.delayMs = Math.min(Math.max(2 * address.delayMs, recheckMs), delayMsMax)
  address.checkAtMs = performance.now() + address.delayMs
}

function usableUrls(addresses: readonly Address[]): string[] {
  return addresses.filter(({ state }) => state === 'usable').map(({ url }) => url)
}

function withNumericHost(url: string): string {
  return url.replace(/\/\/localhost(?=:|$)/, '//127.0.0.1')
}

function isLoopback(url: string): boolean {
  return /^(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])$/.test(new URL(url).hostname)
}
