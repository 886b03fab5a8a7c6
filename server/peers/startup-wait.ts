import { idsOf } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import type { Member } from '../../ring/member.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Discovery } from './discovery.ts'

interface StartupWaitOptions {
  readonly cluster: ClusterState
  readonly discovery: Discovery
  readonly clock: Clock
  readonly isUp: (id: string) => boolean
  /** Whether all four links with the peer are up, and a round of gossip with it has succeeded. */
  readonly isFullyLinked: (id: string) => boolean
}

/** How long a starting node waits for the other members. */
const waitMsMax = 30_000

/** Decides for which members a starting node waits before it serves clients. */
export class StartupWait {
  readonly #options: StartupWaitOptions
  /** Null once the wait is over. */
  #deadlineMs: number | null = null

  constructor(options: StartupWaitOptions) {
    this.#options = options
    this.restart()
  }

  restart(): void {
    this.#deadlineMs = this.#options.clock.monotonic() + waitMsMax
  }

  /**
   * The members that are not yet linked in both directions, and not known to be unreachable. Once the list of a member
   * of a cluster is empty, it stays empty.
   *
   * A node that has missed a drop would serve the dropped keys. So a node that has just entered the cluster waits until
   * it has fetched the table. Any other node waits beyond the time limit while a member is up that has the table.
   */
  get awaited(): readonly string[] {
    if (this.#deadlineMs === null) return []
    const { cluster, clock, isUp } = this.#options
    const { table, standing } = cluster
    const lacksTable = cluster.id !== null && !table.hasCaughtUp
    const isOverdue = clock.monotonic() >= this.#deadlineMs
    const awaited = cluster.others.filter((member) => {
      // A node that has lost records does not wait here. Its standing holds it back, and an operator can overrule that.
      if (table.isCleared && standing.isWhole) return true
      return isOverdue ? lacksTable && isUp(member.id) : this.#isConnecting(member)
    })
    if (awaited.length === 0 && cluster.id !== null) this.#deadlineMs = null
    return idsOf(awaited)
  }

  #isConnecting({ id, peer: address }: Member): boolean {
    const { cluster, discovery, isUp, isFullyLinked } = this.#options
    const { dialed } = discovery
    // A seed that is still being dialed may tell this node that the member has moved.
    const isDialing = dialed.values().some(({ isReady, hasFailed }) => !isReady && !hasFailed)
    const isUnreachable = address === '' || dialed.get(address)?.hasFailed === true
    const isGone = !isUp(id) && !isDialing && isUnreachable
    const isReplaced = address === cluster.self?.peer || (discovery.nodeAt(address) ?? id) !== id
    return !isFullyLinked(id) && !isGone && !isReplaced
  }
}
