import type { Arena } from './arena.ts'

/** What a scenario needs beyond processes and files. */
export type Need = 'namespaces' | 'python3' | 'ext4' | 'tun' | 'faketime' | 'porcupine'

/** One kind of fault and its checks. */
export interface Scenario {
  readonly name: string
  /** A one-line description. */
  readonly what: string
  readonly rounds: number
  readonly quickRounds: number
  readonly needs: readonly Need[]
  /** A control scenario, which fails if nothing is lost. */
  readonly mustLose?: boolean
  run(arena: Arena): Promise<void>
}
