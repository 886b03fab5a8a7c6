import type { TokenRecord } from '../cluster/access/token-record.ts'
import type { TokenTable } from '../cluster/access/token-table.ts'
import type { Request } from './codec/frames.ts'
import type { Outcome } from './peer-link.ts'

type Send = (request: Request, callback: (outcome: Outcome) => void) => void

/**
 * Sends some records to a peer and, if the tables still differ, fetches all of the peer's. Calls back with whether the
 * peer has stored the records and this node knows all that the peer knows.
 */
export function exchangeTokens(
  table: TokenTable,
  tokens: readonly TokenRecord[],
  send: Send,
  done: (isComplete: boolean) => void
): void {
  const exchange = (tokens: readonly TokenRecord[], after: string): void =>
    send({ kind: 'exchangeTokens', tokens, digest: table.digest, after }, (outcome) => {
      if (outcome.kind !== 'tokensExchanged') return done(false)
      table.merge(outcome.tokens)
      if (outcome.next > after) return exchange([], outcome.next)
      table.hasCaughtUp = true
      done(true)
    })
  exchange(tokens, '')
}
