/** Shows what the compiler accepts and refuses in a peer call. Nothing here runs: `npm run typecheck` checks it. */
import type { PeerHandlers } from '../../../server/node/peer-handlers.ts'
import type { Peers } from '../../../server/peers/peers.ts'
import type { methods, requestTable } from '../../../server/peers/requests.ts'

const attemptState = { kind: 'attemptState', isOpen: true, isLocking: false } as const

export const handlers: Partial<PeerHandlers> = {
  askAttempt: () => attemptState,
  // @ts-expect-error: this is the response of another method.
  checkBookmark: () => attemptState,
  // @ts-expect-error: a promise does not hide it.
  askSchedule: async () => attemptState
}

export async function call(peers: Peers): Promise<boolean> {
  // @ts-expect-error: the callback expects the response of another method.
  peers.request('n2', 'small', { kind: 'askSchedule' }, 1, ({ kind }) => kind === 'pong')
  const { kind } = await peers.ask('n2', 'small', { kind: 'askSchedule' }, 1)
  if (kind === 'scheduleState' || kind === 'failure' || kind === 'noResponse') return true
  return kind satisfies never
}

/** Every method has a row, and no row lacks a column that another row has. */
type Table = typeof requestTable
type Column = { [Kind in keyof Table]: keyof Table[Kind] }[keyof Table]
export const rowsOf = (table: Table): Record<keyof typeof methods, Record<Column, unknown>> => table
