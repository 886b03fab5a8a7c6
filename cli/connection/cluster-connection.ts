import {
  AnnealClient,
  type AnnealClientOptions,
  type NodeIdentity,
  tokenFromEnvironment
} from '../../client/index.ts'
import { agentFor, tlsFromEnvironment } from '../../client/tls.ts'
import { assert } from '../../core/assert.ts'
import { messageOf } from '../../core/errors.ts'
import { usageExit } from '../common/exit.ts'
import { notify, type Terminal } from '../common/terminal.ts'
import {
  fileOfKnownMembers,
  type KnownMembers,
  readKnownMembers,
  writeKnownMembers
} from './known-members.ts'

export const defaultNode = 'http://127.0.0.1:8801'

/** A node that takes longer than this to identify itself is tried last. */
const probeTimeoutMs = 1500
/** How long the remembered members stay valid. They must expire, because an address can change within a ring epoch. */
const relearnAfterMs = 10 * 60_000

type Member = KnownMembers['members'][number]

type Credentials = Pick<AnnealClientOptions, 'token' | 'tls'>

/** The nodes that a command may use. With `any member`, it remembers the members, and uses them if no given node answers. */
type NodeScope = 'given nodes' | 'any member'

/** A server that has answered at a URL. */
interface Reached extends NodeIdentity {
  readonly url: string
}

/**
 * Finds the nodes that a command talks to (docs/internals/requests.md#repeats-by-a-client). It prefers the addresses that the user has given. It uses an
 * address that the cluster has advertised only after it has checked the identity of the node that answers there.
 */
export class ClusterConnection {
  readonly #terminal: Terminal
  readonly #given: readonly string[]
  readonly #credentials: Credentials
  /** The file that remembers the members. Null if the command must use only the given addresses. */
  readonly #file: string | null
  #known: KnownMembers | null
  /** The refresh of the remembered members, which runs in the background. */
  #learning: Promise<void> = Promise.resolve()
  /** The given addresses that answer. The first call of `reach` probes them. */
  #reachedGiven: Promise<Reached[]> | null = null

  /** Errors: CliExit if an address, a certificate or the token is invalid. */
  constructor(nodes: readonly string[], scope: NodeScope, terminal: Terminal) {
    this.#terminal = terminal
    this.#credentials = checkCredentials(terminal)
    this.#given = parseNodes(nodes)
    const [first] = this.#given
    assert(first !== undefined, 'a client refuses an empty list of nodes')
    this.#file = scope === 'any member' ? fileOfKnownMembers(first, terminal.env) : null
    this.#known = this.#file === null ? null : readKnownMembers(this.#file)
  }

  /**
   * Returns a client whose first node answers. Until `close`, the connection may refresh the remembered members in the
   * background.
   */
  async open(): Promise<AnnealClient> {
    const given = this.#given
    if (given.length === 1 && this.#file === null) return this.clientFor({ nodes: given })
    const first = await this.#firstOfGiven()
    if (first !== null) this.#learning = this.#learn(first)
    const entry = first ?? (await this.#reachKnown())[0]
    if (entry === undefined) return this.clientFor({ nodes: given })
    if (entry.url !== given[0] && entry.node !== null) {
      notify(this.#terminal, `${given[0]} does not answer; using ${entry.node} at ${entry.url}`)
    }
    return this.clientFor({
      nodes: [entry.url, ...given.filter((url) => url !== entry.url)],
      moreNodes: async () => (await this.#reachKnown()).map(({ url }) => url)
    })
  }

  /** Waits until the remembered members are saved. */
  close(): Promise<void> {
    return this.#learning
  }

  /** Returns a client with the user's credentials. Pass only URLs from another client or from `reach`, because they get the token. */
  clientFor(options: AnnealClientOptions): AnnealClient {
    // A command talks to the nodes that the user has named, and makes its own batches.
    const defaults = { ...this.#credentials, ringAware: false, autoBatch: false }
    return new AnnealClient({ ...defaults, ...options })
  }

  /**
   * Returns the URL at which a member answers: a given address, or else its advertised one. The advertised address
   * may be unreachable from here, or lead to another server, although the member is up. The result is then null.
   */
  async reach(member: Member, clusterId: string | null): Promise<string | null> {
    // An empty node reports no cluster id.
    const isMember = ({ node, clusterIds, isSharedPort }: Reached) =>
      node === member.id &&
      !isSharedPort &&
      (clusterId === null || clusterIds.length === 0 || clusterIds.includes(clusterId))
    this.#reachedGiven ??= this.#probeAll(this.#given)
    const advertised = this.#probeAll(this.#urlsOf([member]))
    const found = (await this.#reachedGiven).find(isMember) ?? (await advertised).find(isMember)
    return found?.url ?? null
  }

  /** Returns the first given address that answers, or null if none does. */
  async #firstOfGiven(): Promise<Reached | null> {
    for (const url of this.#given) {
      const [reached] = await this.#probeAll([url])
      if (reached !== undefined) return reached
    }
    return null
  }

  /**
   * Returns the remembered members that still answer as themselves. Another cluster may have taken over their
   * addresses.
   */
  async #reachKnown(): Promise<Reached[]> {
    await this.#learning
    const known = this.#known
    if (known === null) return []
    const urls = this.#urlsOf(known.members)
    const reached = await this.#probeAll(urls.filter((url) => !this.#given.includes(url)))
    return reached.filter(({ clusterIds }) =>
      clusterIds.some((id) => known.clusterIds.includes(id))
    )
  }

  /** Refreshes the remembered members, unless they are recent and belong to the same cluster and ring epoch. */
  async #learn({ url, clusterIds, epoch }: Reached): Promise<void> {
    if (this.#file === null) return
    const known = this.#known
    const isSame = known?.epoch === epoch && known.clusterIds.join() === clusterIds.join()
    if (isSame && Math.abs(Date.now() - known.learnedAtMs) < relearnAfterMs) return
    const status = await this.clientFor({ nodes: [url], timeoutMs: probeTimeoutMs })
      .status({ local: true })
      .catch(() => null)
    if (status === null && isSame) return
    // If another cluster answers here now, the earlier one is forgotten even if the call has failed.
    const members = (status?.cluster.members ?? []).map(({ id, http }) => ({ id, http }))
    // After a failure the record is saved as long expired, so that the next command asks again.
    const learnedAtMs = status === null ? 0 : Date.now()
    this.#known = { clusterIds, epoch, learnedAtMs, members }
    writeKnownMembers(this.#file, this.#known)
  }

  /** Returns the advertised URLs of members. If the user has asked for HTTPS, it leaves out those that do not use it. */
  #urlsOf(members: readonly Member[]): string[] {
    const isSecure = this.#given.some((url) => url.startsWith('https:'))
    const defaultScheme = isSecure ? 'https' : 'http'
    const allowed = isSecure ? ['https:'] : ['https:', 'http:']
    const urls: string[] = []
    for (const { http } of members) {
      const url = URL.parse(http.includes('://') ? http : `${defaultScheme}://${http}`)
      if (url !== null && allowed.includes(url.protocol)) urls.push(url.origin)
    }
    return urls
  }

  /** Returns the identity of each server that responds at these URLs. This must never send a token. */
  async #probeAll(urls: readonly string[]): Promise<Reached[]> {
    const probe = (url: string) =>
      this.clientFor({ nodes: [url], timeoutMs: probeTimeoutMs, token: null })
        .identify()
        .then(
          (identity) => [{ ...identity, url }],
          () => []
        )
    return (await Promise.all(urls.map(probe))).flat()
  }
}

/** Checks the certificates and the token that the environment names, and returns them. Errors: CliExit. */
function checkCredentials({ env }: Terminal): Credentials {
  try {
    const tls = tlsFromEnvironment(env)
    agentFor(tls)
    return { tls, token: tokenFromEnvironment(env) }
  } catch (thrown) {
    throw usageExit(messageOf(thrown))
  }
}

/** Returns the base URLs of the nodes, as a client normalizes them. Errors: CliExit. */
function parseNodes(nodes: readonly string[]): readonly string[] {
  try {
    return new AnnealClient({ nodes, token: null }).nodes
  } catch {
    const problem = `${JSON.stringify(nodes.join())} is not the URL of a node`
    throw usageExit(`${problem}; use one such as ${defaultNode}`)
  }
}
