import { DecodeError } from '../../../core/errors.ts'
import type { Clock, TimerHandle, Timers } from '../../../core/ports.ts'
import type { RequestHandler, RequestOrigin } from '../peer-server.ts'
import type { Peers } from '../peers.ts'
import type { Relayed, RelayRequest } from '../requests.ts'
import { Cancellation, type Outcome } from '../requests.ts'
import { receiversMax, requestFor } from './relay-protocol.ts'

interface RelayContext {
  readonly selfId: string
  readonly peers: Pick<Peers, 'request'>
  readonly clock: Clock
  readonly timers: Timers
}

const timeoutMsMax = 120_000
/** While a client waits, the rest of the receivers get at least this long after a majority has stored the object. */
const stragglerMsMin = 50

/**
 * Serves a relay request: passes the object to each receiver, this node through `handleHere`. The relay keeps no hints
 * and does not retry, so the sender alone stays responsible for the write.
 *
 * Errors: DecodeError for an impossible list of receivers.
 */
export function actAsRelay(
  { selfId, peers, clock, timers }: RelayContext,
  request: RelayRequest,
  origin: RequestOrigin,
  handleHere: RequestHandler
): Promise<Relayed> {
  const { bucket, key, object, isHint, receivers, lingerMs } = request
  const { size } = new Set(receivers.map(({ node }) => node))
  if (size === 0 || size > receiversMax || size < receivers.length)
    throw new DecodeError(`a relay needs 1 to ${receiversMax} distinct receivers`)
  // The receivers must know the original sender, because a peer check does not count its vote as a witness.
  const write = { kind: 'replicate', bucket, key, object, isHint, sender: origin.nodeId } as const
  const timeoutMs = Math.min(request.timeoutMs, timeoutMsMax)
  const startedMs = clock.monotonic()
  const { promise, resolve } = Promise.withResolvers<Relayed>()
  let stored = 0
  let acknowledged = 0
  let answered = 0
  let timer: TimerHandle | null = null
  const cancellation = new Cancellation()
  const stragglers = origin.memory.part()
  const answer = () => {
    timers.clear(timer)
    stragglers.resize(answered < receivers.length ? object.length : 0)
    stragglers.waitForClient(() => cancellation.cancel())
    resolve({ kind: 'relayed', stored })
  }
  const count = (index: number, outcome: Outcome) => {
    // The sender must hear of quarantined versions, so it has to ask that receiver itself.
    if (outcome.kind === 'acknowledged' && outcome.quarantined.length === 0) {
      stored |= 1 << index
      acknowledged++
    }
    if (++answered === receivers.length) answer()
    else if (request.awaited && 2 * acknowledged > receivers.length) {
      timer ??= timers.set(answer, Math.max(stragglerMsMin, clock.monotonic() - startedMs))
    }
  }
  receivers.forEach((receiver, index) => {
    const { node } = receiver
    const body = requestFor(receiver, write)
    const done = (outcome: Outcome) => count(index, outcome)
    if (node === selfId) handleHere([{ request: body, origin, respond: done }])
    else
      peers.request(node, origin.channel, body, timeoutMs, done, {
        cause: 'relay',
        lingerMs,
        cancellation
      })
  })
  return promise
}
