import { RootStatus } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import {
  decodeResponse,
  encodeRequest,
  type RequestFields,
  rootBytes
} from '../../../repair/anti-entropy/messages.ts'
import type { Ring } from '../../../ring/ring.ts'
import { describeReplication, replicationOf } from '../../../server/config/replicas-setting.ts'
import type { Request } from '../../../server/peers/codec/frames.ts'
import type { Outcome } from '../../../server/peers/link-requests.ts'
import { PeerLink } from '../../../server/peers/peer-link.ts'
import { spokenVersions } from '../../../server/peers/protocol-versions.ts'
import { ownCluster } from '../../server/peers/own-cluster.ts'
import { NodeTime } from '../world/node-time.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { simulatedKeys } from '../world/sim-node.ts'

const oldEpoch = '0123456789abcdef'
const answerLimitMs = 20_000
const busyTriesMax = 30
const busyPauseMs = 1000

type Ask = (body: Request) => Promise<Outcome>
type Conversation = (ask: Ask, pause: () => Promise<void>) => Promise<string>

/** Sends each node a read with an old ring epoch. Resolves with whether all refused it. */
export async function probeWithOldEpoch(cluster: SimCluster): Promise<boolean> {
  const probes = cluster.nodes.map(({ isAbsent }, index) =>
    isAbsent ? refused : converse(cluster, index, () => oldEpoch, askForRow)
  )
  const outcomes = await Promise.all(probes)
  return outcomes.every((outcome) => outcome === 'epoch' || outcome === refused)
}

/**
 * Opens a session with each node and then names a wrong snapshot. Resolves with whether all found that request stale.
 */
export async function probeWithOldSnapshots(cluster: SimCluster): Promise<boolean> {
  const probes = cluster.nodes.map(({ id, node }, index) => {
    const ring = node?.cluster.ring
    const partition = ring === undefined ? -1 : firstPartitionOf(ring, id)
    if (ring === undefined || partition === -1) return right
    const compare: Conversation = (ask, pause) => askBySnapshots(partition, ask, pause)
    return converse(cluster, index, () => ring.epoch, compare)
  })
  const outcomes = await Promise.all(probes)
  return outcomes.every((outcome) => outcome === right || outcome === refused)
}

const refused = 'refused'
const right = 'descend, stale'

/** Returns -1 if the node replicates no partition. */
function firstPartitionOf(ring: Ring, id: string): number {
  const partitions = Array.from({ length: ring.partitions }, (_, partition) => partition)
  return partitions.findIndex((partition) => ring.replicas(partition).includes(id))
}

async function askForRow(ask: Ask): Promise<string> {
  const [bucket, key] = [Buffer.from('stale'), Buffer.from('key')]
  const objectHash = Buffer.alloc(0)
  const answer = await ask({
    kind: 'read',
    bucket,
    key,
    objectHash,
    fallback: false,
    reservedBytes: 0,
    waitMs: 0
  })
  return answer.kind === 'failure' ? answer.code : answer.kind
}

async function askBySnapshots(
  partition: number,
  ask: Ask,
  pause: () => Promise<void>
): Promise<string> {
  let outcome = 'busy'
  for (let tries = 0; outcome === 'busy' && tries < busyTriesMax; tries++) {
    if (tries > 0) await pause()
    outcome = await compareBySnapshots(partition, ask, Buffer.from([1, 2, 3, 4, 5, 6, 7, tries]))
  }
  return outcome
}

/** Runs one session. Resolves with `busy` if the partition is not available. */
async function compareBySnapshots(
  partition: number,
  ask: Ask,
  session: Uint8Array
): Promise<string> {
  let number = 0
  const send = async (fields: RequestFields) => {
    const reply = await ask(encodeRequest({ session, number: ++number, ...fields }))
    return reply.kind === 'antiEntropyReply' ? decodeResponse(reply).step : null
  }
  const value = { partitionRanges: [partition, 1], roots: [Buffer.alloc(rootBytes, 1)] }
  const opened = await send({ step: { case: 'open', value } })
  if (opened?.case !== 'open') return 'busy'
  const [status] = opened.value.statuses
  if (status === RootStatus.BUSY || status === RootStatus.NOT_LOADED) return 'busy'
  const outcomes: (string | undefined)[] = []
  for (const snapshot of [opened.value.snapshot, opened.value.snapshot + 1]) {
    const step = { case: 'descend', value: {} } as const
    outcomes.push((await send({ partitions: [partition], snapshots: [snapshot], step }))?.case)
  }
  await send({ step: { case: 'end', value: true } })
  return outcomes.join(', ')
}

async function converse(
  cluster: SimCluster,
  index: number,
  epoch: () => string,
  conversation: Conversation
): Promise<string> {
  const { clock, timers } = new NodeTime(cluster.time)
  const self = {
    ...spokenVersions,
    clusterName: 'anneal',
    partitions: cluster.partitions,
    replicas: describeReplication(replicationOf(cluster.nodeAt(index).config.replication)),
    nodeId: 'stale',
    release: 'simulated',
    process: Buffer.alloc(16),
    peerAddress: ''
  }
  const { id: clusterId } = cluster.nodeAt(index).cluster
  const keys = simulatedKeys
  const random = cluster.random.fork(`stale/${index}`)
  return new Promise((resolve, reject) => {
    const link = new PeerLink({
      routeTo: () => null,
      address: `10.0.0.${index + 1}:9801`,
      channel: 'small',
      transport: cluster.network.transportFor(`stale${index}`),
      clock,
      timers,
      random,
      handshake: { self, cluster: ownCluster(clusterId), keys, random },
      epoch,
      events: {
        onHeard: () => {},
        onDown: () => {},
        onRefused: (code, detail) => resolve(code === 'cluster_id' ? refused : detail),
        onReady: () => {
          const ask: Ask = (body) =>
            new Promise((answered) => link.request(body, answerLimitMs, answered))
          const pause = () => new Promise<void>((resume) => timers.set(resume, busyPauseMs))
          conversation(ask, pause)
            .finally(() => link.close('done'))
            .then(resolve, reject)
        }
      }
    })
    link.start()
  })
}
