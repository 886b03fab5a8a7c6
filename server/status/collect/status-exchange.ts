import { hash64 } from '../../../core/hash.ts'
import type { Clock } from '../../../core/ports.ts'
import type { NodeStatusReply, Outcome, OverviewRequest } from '../../peers/requests.ts'
import type { MemberStatus, NodeStatus } from '../cluster-view.ts'
import { sanitizeMessage } from './sanitize-message.ts'

/** Sends a request to a peer. Resolves with null if there is no response. */
export type AskPeer = (
  peer: string,
  request: OverviewRequest
) => Promise<Outcome<OverviewRequest['kind']> | null>

export type Answers = ReadonlyMap<string, MemberStatus | null>

interface StatusExchangeOptions {
  readonly clock: Clock
  readonly ask: AskPeer
}

/** Returns a short hash of a value's JSON. */
export function digestOf(value: unknown): string {
  return hash64(Buffer.from(JSON.stringify(value))).toHex()
}

/** Answers `AskStatus`, without the parts that the peer already has. */
export function statusReply(
  { facts, ledger, keys, figures, repairs }: NodeStatus,
  known: readonly string[]
): NodeStatusReply {
  const digests = [facts, ledger, keys].map(digestOf)
  const [hasFacts, hasLedger, hasKeys] = digests.map((digest, i) => digest === known[i])
  return {
    kind: 'nodeStatus',
    digests,
    ...(!hasFacts && { facts }),
    ...(!hasLedger && { ledger }),
    ...(!hasKeys && { keys }),
    figures,
    repairs
  }
}

/** Asks peers for their status, and remembers the parts that they need not send again. */
export class StatusExchange {
  readonly #options: StatusExchangeOptions
  readonly #known = new Map<string, NodeStatus & { readonly digests: readonly string[] }>()

  constructor(options: StatusExchangeOptions) {
    this.#options = options
  }

  /** Asks those of the `wanted` peers that are `up`. Resolves with their answers, or with null for a peer that has given none. Never rejects. */
  async ask(wanted: readonly string[], up: readonly string[]): Promise<Answers> {
    for (const id of new Set(this.#known.keys()).difference(new Set(up))) this.#known.delete(id)
    const peers = up.filter((id) => wanted.includes(id))
    return new Map(await Promise.all(peers.map(async (id) => [id, await this.#ask(id)] as const)))
  }

  /** Resolves with null if the peer has not sent a complete status. */
  async #ask(peer: string): Promise<MemberStatus | null> {
    const { ask, clock } = this.#options
    const known = this.#known.get(peer)
    const sentMs = clock.now()
    const response = await ask(peer, { kind: 'askStatus', known: known?.digests ?? [] })
    if (response?.kind !== 'nodeStatus') return null
    const errorMs = (clock.now() - sentMs) / 2
    const reply = sanitizeMessage(response)
    const { facts = known?.facts, ledger = known?.ledger, keys = known?.keys, figures } = reply
    if (!facts || !ledger || !keys || !figures) return null
    const status = { facts, ledger, keys, figures, repairs: reply.repairs }
    this.#known.set(peer, { ...status, digests: reply.digests })
    return { ...status, clock: { offsetMs: figures.wallMs - sentMs - errorMs, errorMs } }
  }
}
