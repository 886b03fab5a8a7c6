import type { ServerProcess } from '../harness/server-process.ts'
import type { Oracle } from './oracle.ts'

const writers = 12
const attemptsMax = 20

/** Keys that only the scenario writes, so that it knows how many must differ. The oracle checks them too. */
export class BulkKeys {
  readonly #oracle: Oracle
  readonly #names: readonly string[]

  constructor(oracle: Oracle, prefix: string, count: number) {
    this.#oracle = oracle
    this.#names = Array.from({ length: count }, (_, i) => `${prefix}/${i}`)
  }

  /** Overwrites each key. `largeShare` is the fraction of values of 4 KiB or more. */
  async write(nodes: readonly ServerProcess[], largeShare = 0): Promise<void> {
    await this.#each(async (name, index) => {
      const history = this.#oracle.historyOf(name)
      const isLarge = index < largeShare * this.#names.length
      for (let attempt = 0; attempt < attemptsMax; attempt++) {
        const node = nodes[(index + attempt) % nodes.length]
        if (node === undefined) throw new RangeError('no node to write to')
        const read = await this.#oracle.read(node, history, 'quorum')
        if (read.kind === 'failed') continue
        const written = await this.#oracle.put(node, history, read.knowledge, isLarge)
        if (written.kind === 'answered') return
      }
      throw new Error(`${name} could not be written in ${attemptsMax} attempts`)
    })
  }

  async #each(action: (name: string, index: number) => Promise<void>): Promise<void> {
    const waiting = this.#names.entries()
    const work = async () => {
      for (const [index, name] of waiting) await action(name, index)
    }
    await Promise.all(Array.from({ length: writers }, work))
  }
}
