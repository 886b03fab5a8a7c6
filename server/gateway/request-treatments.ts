/** How the gateway treats a kind of request. */
interface RequestTreatment {
  /** It counts towards `limits.maxInFlightRequests`, and its latency is measured. */
  readonly isData: boolean
  /** It may last for hours, so it holds no admission slot and has no latency. The connection limit bounds it. */
  readonly isWatch?: true
  /** At the limit it waits for a slot instead of failing. Its connection reads no further meanwhile. */
  readonly isPipelined?: true
  readonly isRead: boolean
  readonly needsReadyNode: boolean
  /** An expensive request waits for a turn. Its latency depends on its size, so it does not pace repair. */
  readonly turns: 'scans' | 'batches' | null
}

const table = {
  get: { isData: true, isRead: true, needsReadyNode: true, turns: null },
  head: { isData: true, isRead: true, needsReadyNode: true, turns: null },
  put: { isData: true, isRead: false, needsReadyNode: true, turns: null },
  patch: { isData: true, isRead: false, needsReadyNode: true, turns: null },
  delete: { isData: true, isRead: false, needsReadyNode: true, turns: null },
  increment: { isData: true, isRead: false, needsReadyNode: true, turns: null },
  touch: { isData: true, isRead: false, needsReadyNode: true, turns: null },
  list: { isData: true, isRead: true, needsReadyNode: true, turns: 'scans' },
  batch: { isData: true, isRead: false, needsReadyNode: true, turns: 'batches' },
  redisRead: { isData: true, isPipelined: true, isRead: true, needsReadyNode: true, turns: null },
  redisWrite: { isData: true, isPipelined: true, isRead: false, needsReadyNode: true, turns: null },
  wait: { isData: true, isWatch: true, isRead: true, needsReadyNode: true, turns: null },
  watch: { isData: true, isWatch: true, isRead: true, needsReadyNode: true, turns: null },
  adminScan: { isData: false, isRead: true, needsReadyNode: false, turns: 'scans' },
  // A member with a new disk knows no other members yet, and would be a majority by itself.
  changeTokens: { isData: false, isRead: false, needsReadyNode: true, turns: null },
  other: { isData: false, isRead: false, needsReadyNode: false, turns: null }
} as const

export type GatewayOperation = keyof typeof table

export const requestTreatments: Readonly<Record<GatewayOperation, RequestTreatment>> = table
