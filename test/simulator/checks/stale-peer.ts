import assert from 'node:assert/strict'
import { CallError } from '../../../core/errors.ts'
import { RootStatus } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import type { RequestFields } from '../../../repair/anti-entropy/session-ports.ts'
import type { Ring } from '../../../ring/ring.ts'
import { describeReplication, replicationOf } from '../../../server/config/replicas-setting.ts'
import { spokenVersions } from '../../../server/peers/handshake.ts'
import type { PeerClient } from '../../../server/peers/peer-client.ts'
import { PeerLink } from '../../../server/peers/peer-link.ts'
import type { Outcome } from '../../../server/peers/requests.ts'
import { ownCluster } from '../../server/peers/own-cluster.ts'
import { NodeTime } from '../world/node-time.ts'
import { plainRoute } from '../world/sent-messages.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { simulatedKeys } from '../world/sim-node.ts'

const oldEpoch = '0123456789abcdef'
const answerLimitMs = 20_000
const busyTriesMax = 30
const busyPauseMs = 1000

type Step = NonNullable<RequestFields['step']>
type Conversation = (client: PeerClient, pause: () => Promise<void>) => Promise<string>

/** Sends each node a read with an old ring epoch. Resolves with whether all refused it. */
export async function probeWithOldEpoch(cluster: SimCluster): Promise<boolean> {
  const probes = cluster.nodes.map(({ isAbsent }, index) =>
    isAbsent ? refused : converse(cluster, index, () => oldEpoch, askForRow)
  )
  const outcomes = await Promise.all(probes)
  return outcomes.every((outcome) => outcome === 'epoch' || outcome === refused)
}

/**
 * Opens a session with each node, and descends in a snapshot that it has released. Resolves with whether all refused that.
 */
export async function probeWithOldSnapshots(cluster: SimCluster): Promise<boolean> {
  const probes = cluster.nodes.map(({ id, node }, index) => {
    const ring = node?.cluster.ring
    const partition = ring === undefined ? -1 : firstPartitionOf(ring, id)
    if (ring === undefined || partition === -1) return right
    const compare: Conversation = (client, pause) => askBySnapshots(partition, client, pause)
    return converse(cluster, index, () => ring.epoch, compare)
  })
  const outcomes = await Promise.all(probes)
  return outcomes.every((outcome) => outcome === right || outcome === refused)
}

const refused = 'refused'
const right = 'descent, proof, bad_request'

/** Returns -1 if the node replicates no partition. */
function firstPartitionOf(ring: Ring, id: string): number {
  const partitions = Array.from({ length: ring.partitions }, (_, partition) => partition)
  return partitions.findIndex((partition) => ring.replicas(partition).includes(id))
}

async function askForRow(client: PeerClient): Promise<string> {
  const [bucket, key] = [Buffer.from('stale'), Buffer.from('key')]
  const objectHash = Buffer.alloc(0)
  const body = {
    kind: 'read',
    bucket,
    key,
    objectHash,
    fallback: false,
    reservedBytes: 0,
    waitMs: 0
  } as const
  const answer = await new Promise<Outcome>((done) => client.request(body, answerLimitMs, done))
  return answer.kind === 'failure' ? answer.code : answer.kind
}

async function askBySnapshots(
  partition: number,
  client: PeerClient,
  pause: () => Promise<void>
): Promise<string> {
  let outcome = 'busy'
  for (let tries = 0; outcome === 'busy' && tries < busyTriesMax; tries++) {
    if (tries > 0) await pause()
    outcome = await compareBySnapshots(partition, client)
  }
  return outcome
}

/** Runs one session. Resolves with `busy` if the partition is not available. */
async function compareBySnapshots(partition: number, client: PeerClient): Promise<string> {
  const { messages, cancel } = client.openSession()
  const ask = async (step: Step) => {
    await messages.send({ step })
    return (await messages.receive())?.step
  }
  const outcomes: (string | undefined)[] = []
  try {
    await messages.send({ step: { case: 'start', value: {} } })
    const value = { partitionRanges: [partition, 1], rootDigests: Buffer.alloc(8, 1) }
    const opened = await ask({ case: 'roots', value })
    if (opened?.case !== 'roots' || opened.value.statuses[0] !== RootStatus.DIFFERENT) return 'busy'
    const descent: Step = {
      case: 'descent',
      value: { nodeDeltas: [16 * partition], childDigests: Buffer.alloc(80) }
    }
    const release: Step = { case: 'proof', value: { finishedRanges: [partition, 1] } }
    for (const step of [descent, release, descent]) outcomes.push((await ask(step))?.case)
  } catch (thrown) {
    if (!(thrown instanceof CallError)) throw thrown
    if (thrown.code === 'overloaded') return 'busy'
    outcomes.push(thrown.code)
  } finally {
    cancel()
  }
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
      routeTo: () => plainRoute,
      address: `10.0.0.${index + 1}:9801`,
      channel: 'small',
      transport: cluster.network.transportFor(`stale${index}`),
      clock,
      timers,
      random,
      handshake: { self, cluster: ownCluster(clusterId), keys, random },
      epoch,
      mayRedial: () => false,
      events: {
        onRedialed: () => {},
        onHeard: () => {},
        onDown: () => {},
        onRefused: (code, detail) => resolve(code === 'cluster_id' ? refused : detail),
        onReady: () => {
          const pause = () => new Promise<void>((resume) => timers.set(resume, busyPauseMs))
          conversation(link.client ?? assert.fail('the link is ready'), pause)
            .finally(() => link.close('done'))
            .then(resolve, reject)
        }
      }
    })
    link.start()
  })
}
