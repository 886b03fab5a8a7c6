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

const read = { isData: true, isRead: true, needsReadyNode: true, turns: null }
const write = { ...read, isRead: false }

const table = {
  get: read,
  head: read,
  put: write,
  patch: write,
  delete: write,
  increment: write,
  touch: write,
  atomic: write,
  list: { ...read, turns: 'scans' },
  batch: { ...write, turns: 'batches' },
  redisRead: { ...read, isPipelined: true },
  redisWrite: { ...write, isPipelined: true },
  wait: { ...read, isWatch: true },
  watch: { ...read, isWatch: true },
  adminScan: { isData: false, isRead: true, needsReadyNode: false, turns: 'scans' },
  // A member with a new disk knows no other members yet, and would be a majority by itself.
  changeTokens: { isData: false, isRead: false, needsReadyNode: true, turns: null },
  other: { isData: false, isRead: false, needsReadyNode: false, turns: null }
} as const

export type GatewayOperation = keyof typeof table

export const requestTreatments: Readonly<Record<GatewayOperation, RequestTreatment>> = table
