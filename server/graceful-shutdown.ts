import { setTimeout } from 'node:timers/promises'
import type { HttpServer } from './http/http-server.ts'
import type { Node } from './node/node.ts'

/** The share of the drain time in which load balancers can notice that the node is not ready. */
const noticeShare = 0.1

/** Reports not ready while still serving, then finishes the requests of clients and peers, then stops. */
export async function drainAndStop(node: Node, http: HttpServer, drainMs: number): Promise<void> {
  node.beginStop()
  await setTimeout(drainMs * noticeShare)
  const leftMs = drainMs * (1 - noticeShare)
  const timeout = setTimeout(leftMs, null, { ref: false })
  const forwarded = Promise.race([node.requests.writes.drainForwarded(), timeout])
  await Promise.all([http.close(leftMs), forwarded])
  await node.stop()
}
