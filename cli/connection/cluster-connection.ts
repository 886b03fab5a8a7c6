import {
  AnnealClient,
  type AnnealClientOptions,
  type NodeIdentity,
  type TokenOption,
  tokenFromEnvironment
} from '../../client/index.ts'
import { agentFor, tlsFromEnvironment } from '../../client/tls.ts'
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

interface Reached extends NodeIdentity {
  readonly url: string
}

/**
 * Finds the nodes that a command talks to (decision 0038). It prefers the addresses that the user has given. It uses an
 * address that the cluster has advertised only after it has checked the identity of the node that answers there.
 */
export class ClusterConnection {
  readonly #terminal: Terminal
  readonly #given: readonly string[]
  readonly #token: TokenOption
  /** The file that remembers the members. Null if the command must use only the given addresses. */
  readonly #file: string | null
  #known: KnownMembers | null
  #learning: Promise<void> = Promise.resolve()
  /** The given addresses that answer, for `reach`. */
  #entries: Promise<Reached[]> | null = null

  /** Errors: CliExit if an address, a certificate or the token is invalid. */
  constructor(nodes: readonly string[], mayLearn: boolean, terminal: Terminal) {
    this.#terminal = terminal
    this.#token = checkCredentials(terminal)
    this.#given = parseNodes(nodes)
    this.#file = mayLearn ? fileOfKnownMembers(this.#given[0] ?? '', terminal.env) : null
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

  close(): Promise<void> {
    return this.#learning
  }

  /** Returns a client with the user's credentials. Pass only the URLs of another client, or of `reach`. */
  clientFor(options: AnnealClientOptions): AnnealClient {
    // A command talks to the nodes that the user has named, and makes its own batches.
    return new AnnealClient({ token: this.#token, ringAware: false, autoBatch: false, ...options })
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
    this.#entries ??= this.#probeAll(this.#given)
    const advertised = this.#probeAll(this.#urlsOf(member))
    const found = (await this.#entries).find(isMember) ?? (await advertised).find(isMember)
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
    const urls = known.members.flatMap((member) => this.#urlsOf(member))
    const reached = await this.#probeAll(urls.filter((url) => !this.#given.includes(url)))
    return reached.filter(({ clusterIds }) =>
      clusterIds.some((id) => known.clusterIds.includes(id))
    )
  }

  async #learn({ url, clusterIds, epoch }: Reached): Promise<void> {
    const known = this.#known
    const isSame = known?.epoch === epoch && known.clusterIds.join() === clusterIds.join()
    if (
      this.#file === null ||
      (isSame && Math.abs(Date.now() - known.learnedAtMs) < relearnAfterMs)
    )
      return
    const status = await this.clientFor({ nodes: [url], timeoutMs: probeTimeoutMs })
      .status({ local: true })
      .catch(() => null)
    if (status === null && isSame) return
    // If another cluster answers here now, the earlier one is forgotten even if the call has failed.
    const members = (status?.cluster.members ?? []).map(({ id, http }) => ({ id, http }))
    this.#known = { clusterIds, epoch, learnedAtMs: status === null ? 0 : Date.now(), members }
    writeKnownMembers(this.#file, this.#known)
  }

  /**
   * Returns the advertised address as a list of one URL. The list is empty if the user asked for HTTPS and the address
   * does not use it.
   */
  #urlsOf({ http }: Member): string[] {
    const isSecure = this.#given.some((url) => url.startsWith('https:'))
    const url = URL.parse(http.includes('://') ? http : `${isSecure ? 'https' : 'http'}://${http}`)
    return url?.protocol === 'https:' || (url?.protocol === 'http:' && !isSecure)
      ? [url.origin]
      : []
  }

  /** Returns the identity of each server that responds at these URLs. This must never send a token. */
  async #probeAll(urls: readonly string[]): Promise<Reached[]> {
    const probe = (url: string) =>
      new AnnealClient({ nodes: [url], timeoutMs: probeTimeoutMs, token: null }).identify().then(
        (identity) => [{ ...identity, url }],
        () => []
      )
    return (await Promise.all(urls.map(probe))).flat()
  }
}

/** Checks the certificates and the token that the environment names, and returns the token. Errors: CliExit. */
function checkCredentials({ env }: Terminal): TokenOption {
  try {
    agentFor(tlsFromEnvironment(env))
    return tokenFromEnvironment(env)
  } catch (thrown) {
    throw usageExit(messageOf(thrown))
  }
}

function parseNodes(nodes: readonly string[]): readonly string[] {
  try {
    return new AnnealClient({ nodes, token: null }).nodes
  } catch {
    const problem = `${JSON.stringify(nodes.join())} is not the URL of a node`
    throw usageExit(`${problem}; use one such as ${defaultNode}`)
  }
}
