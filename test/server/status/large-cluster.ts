import type { DescMessage } from '@bufbuild/protobuf'
import { decodeMessage } from '../../../core/protobuf.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import { encodeMessage } from '../../../server/peers/message-stream.ts'
import { fromMessage, toMessage } from '../../../server/peers/request-codec.ts'
import {
  methods,
  type OverviewRequest,
  type Request,
  type Response
} from '../../../server/peers/requests.ts'
import {
  systemClock as clock,
  systemRandom,
  systemTimers
} from '../../../server/process/system-ports.ts'
import type { ClusterView, NodeStatus } from '../../../server/status/cluster-view.ts'
import { History } from '../../../server/status/history/history.ts'
import { OverviewService } from '../../../server/status/overview-service.ts'
import { foundedRing } from '../../ring/arbitraries.ts'
import { memoryTable } from '../cluster/table/memory-table.ts'
import { fakeView } from './fake-view.ts'

const partitions = 256
const log = { debug() {}, info() {}, warn() {}, error() {} }

/** The overview services of many nodes, which exchange real messages. The rest of each node is made up. */
export function largeCluster(size: number, down: readonly string[] = []) {
  const small = fakeView(Array.from({ length: size }, () => ({})))
  const ring = foundedRing(small.members, { partitions, replication: withoutRegions(3) })
  const running = ring.memberIds.filter((id) => !down.includes(id))
  const traffic = { requests: 0, bytes: 0 }
  const overWire = <Body extends Request | Response>(body: Body, schema: DescMessage) => {
    const bytes = encodeMessage(schema, toMessage(body))
    traffic.bytes += bytes.length
    return fromMessage<Body>(body.kind, decodeMessage(schema, bytes))
  }
  const ask = async (peer: string, request: OverviewRequest) => {
    if (down.includes(peer)) return null
    traffic.requests++
    const { input, output } = methods[request.kind]
    const [service, received] = [services.get(peer), overWire(request, input)]
    const response =
      received.kind === 'askLoad'
        ? service?.answerLoad(received)
        : await service?.answerStatus(received)
    return response === undefined ? null : overWire(response, output)
  }
  const view: OverviewServiceView = (answers) => ({
    ...{ ...small, ring, nowMs: clock.now() },
    members: small.members.map((member) => ({
      ...member,
      isReachable: !down.includes(member.id),
      answer: answers.get(member.id) ?? null
    })),
    quorumOf: (_, partition) => [{ replicas: ring.replicas(partition), needed: 2 }]
  })
  const services: Map<string, OverviewService> = new Map(
    small.members.map(({ id: selfId, answer }) => {
      const status = statusOf(selfId, { ...small, ring }, answer as NodeStatus, down)
      const peers = () => running.filter((id) => id !== selfId)
      const ports = { selfId, clock, ask, peers, log, random: systemRandom, timers: systemTimers }
      const service = new OverviewService({
        ...ports,
        history: new History({ ...ports, table: memoryTable(), spread() {} }),
        witnesses: () => [],
        isPartnerInDoubt: () => false,
        others: () => ring.memberIds.filter((id) => id !== selfId),
        measure: async () => {},
        status: () => ({
          ...status,
          figures: status.figures && { ...status.figures, nowMs: clock.now() }
        }),
        meters: () => ({ nowMs: clock.now(), diskUsed: 0, cpuMs: 0, rowsRepaired: 0, hints: 0 }),
        vitals: () => null,
        change: async () => null,
        view
      })
      return [selfId, service]
    })
  )
  return { services, traffic }
}

type OverviewServiceView = ConstructorParameters<typeof OverviewService>[0]['view']

function statusOf(
  id: string,
  { ring, nowMs }: ClusterView,
  model: NodeStatus,
  down: readonly string[]
) {
  const all = [...Array(partitions).keys()]
  const peers = ring.memberIds.flatMap((peer) => {
    const shared = all.filter((p) => peer !== id && ring.holds(p, id) && ring.holds(p, peer))
    const times = { equalMs: shared.map((p) => nowMs - p * 1000), differsMs: shared.map(() => 0) }
    return shared.length === 0 ? [] : { peer, partitions: shared, ...times, reason: '', missed: [] }
  })
  const counts = all.map((partition) => (ring.holds(partition, id) ? 40_000 : 0))
  const facts = { ...model.facts, epoch: ring.epoch, down }
  return { ...model, facts, ledger: { peers }, keys: { counts, live: counts } }
}
