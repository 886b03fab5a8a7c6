/** Chooses the nodes for every call. No call ever waits for anything in this file. */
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
  readonly slow?: boolean
}

/** A member with its addresses as base URLs. An address is null if calls must not use it. */
interface Member {
  readonly id: string
  readonly region: string
  readonly isSlow: boolean
  readonly url: string | null
  readonly sharedUrl: string | null
}

/** An address that the user has given, or that a member advertises. */
interface Address {
  readonly url: string
  /** The members that advertise it. A replacement may have the address of a former member, and a proxy has none. */
  members: readonly Member[]
  /** Whether the address has failed, or is new, and has not passed a check since. */
  isAvoided: boolean
  /** Whether an avoided address still answers. Its node then lacks a majority or is slow, and can serve the quorum `available`. */
  isCutOff: boolean
  isChecking: boolean
  /** Whether the expected member has ever answered there. */
  hasAnswered: boolean
  /** How long the address was avoided the last time. */
  delayMs: number
  /** When an avoided address may be checked again, by `performance.now`. */
  checkAtMs: number
}

/** The requests that the table makes in the background. Both reject if the node does not answer in time. */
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
export type RoutingMode = 'always' | 'auto' | 'never'

/** Keeps the given addresses and those from the ring, and tracks which of them calls can use. */
export class NodeTable {
  readonly #mode: RoutingMode
  readonly #requests: RingRequests
  /** The user's addresses, in the user's order. */
  readonly #given: Address[] = []
  /** The addresses of the other members in the home region. Empty while routing is off. */
  #learnt: readonly Address[] = []
  /** For each partition, the addresses of its replicas in the home region. Empty while routing is off. */
  #partitions: readonly (readonly Address[])[] = []
  #isRouting: boolean
  /** A node sends its own version in reply to any other, so `none` makes the first answer start a fetch. */
  #version = 'none'
  #cluster: string | null = null
  /** The region of the first given node. */
  #homeRegion: string | null = null
  #isFetching = false
  /** When the ring may be fetched again, by `performance.now`. */
  #fetchAtMs = 0
  #partitionOf: PartitionOf | null = null

  /** `given` has the user's base URLs. */
  constructor(given: readonly string[], mode: RoutingMode, requests: RingRequests) {
    this.#mode = mode
    this.#isRouting = mode === 'always'
    this.#requests = requests
    this.addGiven(given)
  }

  /** The version of the ring that the client has. Null if the client never asks for the ring. */
  get version(): string | null {
    return this.#mode === 'never' ? null : this.#version
  }

  /** Appends addresses that the user vouches for. They are usable at once. */
  addGiven(urls: readonly string[]): void {
    for (const url of urls) {
      if (this.isGiven(url)) continue
      this.#given.push({ ...uncheckedAddress(url), isAvoided: false, hasAnswered: true })
    }
  }

  isGiven(node: string): boolean {
    return this.#given.some(({ url }) => url === node)
  }

  isAvoided(node: string): boolean {
    return this.#find(node)?.isAvoided ?? false
  }

  /** Whether a node is usable, or at least answers. */
  isAnswering(node: string): boolean {
    return !this.isAvoided(node) || this.#find(node)?.isCutOff === true
  }

  /** Returns the partition of a key, or null while routing is off. */
  partitionOf(bucket: string, key: string): number | null {
    return this.#partitionOf?.(bucket, key, this.#partitions.length) ?? null
  }

  /** Returns the base URLs in the order in which a call tries them. `partition` is null for a call without a key. */
  order(partition: number | null): readonly string[] {
    const replicas = partition === null ? [] : (this.#partitions[partition] ?? [])
    const candidates = [
      ...replicas,
      ...this.#given.filter((address) => this.#isAtHome(address)),
      ...this.#learnt,
      ...this.#given
    ]
    const preferred = candidates.filter(isUsable)
    // In a partition, a node without a majority may be the only one that the client reaches.
    const cutOff = candidates.filter(({ isAvoided, isCutOff }) => isAvoided && isCutOff)
    // The address that has just failed comes last, so that calls take turns when no address is usable.
    const lastResort = [...this.#given].sort((one, other) => one.checkAtMs - other.checkAtMs)
    return [...new Set([...preferred, ...cutOff, ...lastResort])].map(({ url }) => url)
  }

  /** Keeps calls away from a node until it has passed a check. */
  avoid(node: string): void {
    const address = this.#find(node)
    if (address !== undefined) setAside(address, { isCutOff: false })
  }

  /** Like `avoid`, for a node that has missed a quorum. Calls still prefer it to the nodes that do not answer. */
  avoidAsCutOff(node: string): void {
    const address = this.#find(node)
    if (address !== undefined) setAside(address, { isCutOff: true })
  }

  /** Makes an avoided node usable, because it has served a call. Its proxy may never pass a check on. */
  restore(node: string): void {
    const address = this.#find(node)
    if (address !== undefined) address.isAvoided = false
  }

  /** Starts the checks that are due. A client with one address has no choice, and checks nothing. */
  startChecks(): void {
    const addresses = [...this.#given, ...this.#learnt]
    if (addresses.length === 1) return
    for (const address of addresses) {
      const isDue = address.isAvoided && performance.now() >= address.checkAtMs
      if (isDue && !address.isChecking) void this.#check(address)
    }
  }

  /** Fetches the ring in the background if the answer says that it has changed. */
  learnFrom({ node, headers }: Answer): void {
    const version = headers.get(ringVersionHeader) ?? this.#version
    const mayFetch =
      this.#mode !== 'never' && !this.#isFetching && performance.now() >= this.#fetchAtMs
    if (version !== this.#version && mayFetch) void this.#fetch(node)
  }

  #find(node: string): Address | undefined {
    const hasUrl = ({ url }: Address) => url === node
    return this.#given.find(hasUrl) ?? this.#learnt.find(hasUrl)
  }

  /** An address that no member advertises counts as one of the home region. */
  #isAtHome({ members }: Address): boolean {
    return members.every(({ region }) => region === this.#homeRegion)
  }

  async #fetch(node: string): Promise<void> {
    this.#isFetching = true
    try {
      const answer = await this.#requests.fetchRing(node)
      const ring = answer.json<RingJson>('version', 'cluster', 'members', 'partitions')
      // Another cluster may have taken over a member's address. Only the user's own addresses say which cluster is meant.
      if (ring.cluster !== this.#cluster && !this.isGiven(node)) this.avoid(node)
      else this.#adopt(ring, answer)
      if (this.#isRouting) this.#partitionOf ??= await loadPartitionOf()
      this.#fetchAtMs = performance.now() + refetchMs
    } catch {
      // Calls work without the ring, and a later answer starts the next fetch.
      this.#fetchAtMs = performance.now() + refetchAfterFailureMs
    }
    this.#isFetching = false
  }

  /** Adopts the ring that an answer has brought. */
  #adopt(ring: RingJson, { node, headers }: Answer): void {
    const members: Member[] = ring.members.map(({ id, region, slow, http, shared = http }) => ({
      id,
      region,
      isSlow: slow === true,
      url: this.#urlOf(http),
      sharedUrl: this.#urlOf(shared)
    }))
    if (ring.cluster !== this.#cluster) this.#learnt = []
    this.#cluster = ring.cluster
    this.#version = ring.version
    for (const address of this.#given) address.members = membersAt(address.url, members)
    const source = members.find(({ id }) => id === headers.get('x-coordinator'))
    // Only the answer tells which member is behind a proxy. The checks then fail for as long as that member is slow.
    if (source?.isSlow && membersAt(node, members).length === 0) this.avoid(node)
    // The client keeps the first region that it learns. A cluster without regions may get them later.
    if (this.#homeRegion === null || this.#homeRegion === noRegion) {
      this.#homeRegion = (this.#given[0]?.members[0] ?? source)?.region ?? null
    }
    if (this.#given.every((address) => address.members.length > 0)) this.#isRouting = true
    if (this.#isRouting) this.#learnAddresses(members, ring.partitions)
    this.startChecks()
  }

  /** Gives each partition the addresses of its replicas in the home region. A known address keeps its state. */
  #learnAddresses(members: readonly Member[], partitions: RingJson['partitions']): void {
    const holders = new Set(partitions.flat())
    const addresses = new Map<string, Address>()
    const addressOfMember = members.map(({ url, region }, index) => {
      if (url === null || region !== this.#homeRegion || !holders.has(index)) return undefined
      const address = addresses.get(url) ?? this.#find(url) ?? uncheckedAddress(url)
      address.members = membersAt(url, members)
      addresses.set(url, address)
      return address
    })
    this.#partitions = partitions.map((replicas) =>
      replicas.map((index) => addressOfMember[index]).filter((address) => address !== undefined)
    )
    this.#learnt = [...addresses.values()].filter(({ url }) => !this.isGiven(url))
  }

  /**
   * Returns the base URL of an address, spelled as the user did. The scheme is the user's, so a ring cannot turn TLS off.
   * Returns null if calls must not use the address. It is then malformed, or it is a loopback address of a remote cluster,
   * which would name a process on the client's own machine.
   */
  #urlOf(http: string): string | null {
    const given = this.#given.map(({ url }) => url)
    const scheme = given.some((url) => url.startsWith('https:')) ? 'https' : 'http'
    const text = `${scheme}://${http}`
    if (/[/\\@?#]/.test(http) || !URL.canParse(text)) return null
    const { origin } = new URL(text)
    if (isLoopback(origin) && !given.some(isLoopback)) return null
    return given.find((url) => withNumericHost(url) === withNumericHost(origin)) ?? origin
  }

  /** Makes an address usable if the expected node answers there, and is neither cut off nor slow. */
  async #check(address: Address): Promise<void> {
    address.isChecking = true
    const answer = await this.#requests.identify(address.url).catch(() => null)
    address.isChecking = false
    const isExpected = answer !== null && this.#isExpectedAt(address, answer)
    address.hasAnswered ||= isExpected
    if (isExpected && answer.status === 200) address.isAvoided = false
    else if (address.isAvoided) setAside(address, { isCutOff: isExpected })
  }

  /** Any node may answer at a given address. At a learnt one, it must be the member of this cluster that advertises it. */
  #isExpectedAt({ url, members }: Address, { headers }: Answer): boolean {
    if (this.isGiven(url)) return headers.has('x-coordinator')
    const isMember = members.some(({ id }) => id === headers.get('x-coordinator'))
    return isMember && headers.get('x-cluster-id') === this.#cluster
  }
}

function uncheckedAddress(url: string): Address {
  return {
    url,
    members: [],
    isAvoided: true,
    isCutOff: false,
    isChecking: false,
    hasAnswered: false,
    delayMs: 0,
    checkAtMs: 0
  }
}

function membersAt(address: string, members: readonly Member[]): readonly Member[] {
  return members.filter(({ url, sharedUrl }) => url === address || sharedUrl === address)
}

function isUsable({ isAvoided, members }: Address): boolean {
  return !isAvoided && !members.some(({ isSlow }) => isSlow)
}

/** Avoids an address, and doubles the delay before its next check. */
function setAside(address: Address, { isCutOff }: Pick<Address, 'isCutOff'>): void {
  address.isAvoided = true
  address.isCutOff = isCutOff
  const delayMsMax = address.hasAnswered ? recheckMs : recheckSilentMsMax
  address.delayMs = Math.min(Math.max(2 * address.delayMs, recheckMs), delayMsMax)
  address.checkAtMs = performance.now() + address.delayMs
}

function withNumericHost(url: string): string {
  return url.replace(/\/\/localhost(?=:|$)/, '//127.0.0.1')
}

function isLoopback(url: string): boolean {
  return /^(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])$/.test(new URL(url).hostname)
}
