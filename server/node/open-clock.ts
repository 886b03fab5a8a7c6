import { idsOf, splitBy } from '../../core/lists.ts'
import type { Store } from '../../storage/rows/store.ts'
import { ClusterClock } from '../cluster/cluster-clock.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Peers } from '../peers/peers.ts'
import type { NodePorts } from './node-ports.ts'

/** Holds the id of the machine's boot, and the cluster's time at that boot. */
const bootRow = 'boot-time'

/** Connects the cluster's clock to the members and their heartbeats. The saved time survives a restart, but not a reboot. */
export function openClock(
  { clock: system, boot, config }: NodePorts,
  store: Store,
  cluster: ClusterState,
  peers: Peers
): ClusterClock {
  const ownHost = config.node.host ?? config.node.id
  const isHere = (id: string) => cluster.metadata.members.get(id)?.host === ownHost
  const [savedId, bootMs] = store.readMeta(bootRow)?.toString().split(' ') ?? []
  const clock = new ClusterClock({
    system,
    savedOffsetMs: boot !== null && boot.id === savedId ? Number(bootMs) + boot.uptimeMs : null,
    async saveOffset(offsetMs) {
      if (boot === null) return
      try {
        await store.writeMeta(bootRow, Buffer.from(`${boot.id} ${offsetMs - boot.uptimeMs}`))
      } catch {
        // The store reports its own failure, which stops the node.
      }
    },
    isOnlyHost: () => cluster.id !== null && cluster.ring.memberIds.every(isHere),
    otherHosts() {
      const up = cluster.others.filter(({ id }) => !isHere(id) && peers.isUp(id))
      return splitBy(up, ({ host }) => host).map(idsOf)
    },
    askPeers: () => peers.alertAll()
  })
  cluster.onChange(() => clock.reconsider())
  clock.reconsider()
  return clock
}
