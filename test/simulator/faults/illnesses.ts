import type { Slowness } from '../../../server/health/slowness.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { LatencyRange } from '../world/sim-topology.ts'

/** One way in which a node can be sick. */
export interface Illness {
  /** How the other nodes must judge the node. */
  readonly verdict: Slowness['symptom'] | 'down'
  /** The time that the cluster has to notice the illness, if only chance reveals it. A request may be delayed for all of it. */
  readonly noticeMs?: number
  /** Makes the node sick, and returns the cure. */
  begin(cluster: SimCluster, sick: SimNode): () => void
}

/** An operation of a hung disk ends after this time, because the simulated disk cannot shorten one. */
const hangMs = 20_000

export const illnesses = {
  'has a slow link': linksWith({ minMs: 145, maxMs: 155 }),
  'loses packets': { ...linksWith({ minMs: 0.2, maxMs: 1, loss: 0.15 }), noticeMs: 8000 },
  'has a slow disk': { verdict: 'sync', begin: (_, sick) => stall(sick, 400) },
  'has a disk that often stalls': {
    verdict: 'sync',
    begin({ time }, sick) {
      let isCured = false
      // Quick syncs lie between the slow ones.
      const alternate = () => {
        if (isCured) return
        sick.disk.stallMs = sick.disk.stallMs === 0 ? 400 : 0
        time.schedule(alternate, 310)
      }
      alternate()
      return () => {
        isCured = true
        sick.disk.stallMs = 0
      }
    }
  },
  'has a hung disk': { verdict: 'sync', begin: (_, sick) => stall(sick, hangMs) },
  'keeps pausing': {
    verdict: 'pauses',
    begin({ time }, sick) {
      let isCured = false
      const alternate = () => {
        if (isCured) return
        if (sick.isPaused) sick.resume()
        else sick.pause()
        time.schedule(alternate, 500)
      }
      alternate()
      return () => {
        isCured = true
        sick.resume()
      }
    }
  },
  'is frozen': {
    verdict: 'down',
    begin(_, sick) {
      sick.pause()
      return () => sick.resume()
    }
  },
  'cannot send': {
    verdict: 'down',
    begin({ network, nodes }, sick) {
      for (const { id } of nodes) if (id !== sick.id) network.cutOneWay(sick.id, id)
      return () => network.healAll()
    }
  },
  'has crashed': {
    verdict: 'down',
    begin(_, sick) {
      sick.crash()
      return () => void sick.start()
    }
  }
} satisfies Record<string, Illness>

function linksWith(sickLatency: LatencyRange): Illness {
  return {
    verdict: 'link',
    begin({ network, nodes }, sick) {
      const usual = nodes.map(({ id }) => ({ id, latency: network.latencyOf(sick.id, id) }))
      for (const { id } of usual) network.setLatency(sick.id, id, sickLatency)
      return () => {
        for (const { id, latency } of usual) network.setLatency(sick.id, id, latency)
      }
    }
  }
}

function stall({ disk }: SimNode, ms: number): () => void {
  disk.stallMs = ms
  return () => {
    disk.stallMs = 0
  }
}
