import { cpSync, rmSync } from 'node:fs'
import type { LaunchedProcess } from './launched-process.ts'

/** A backup of a node's data directory. */
export class DiskCopy {
  readonly #node: LaunchedProcess
  readonly #place: string

  private constructor(node: LaunchedProcess, place: string) {
    this.#node = node
    this.#place = place
  }

  /** The node must not run. Only the latest copy of a node is kept. */
  static take(node: LaunchedProcess): DiskCopy {
    const place = `${node.settings.data}.copy`
    rmSync(place, { recursive: true, force: true })
    cpSync(node.settings.data, place, { recursive: true })
    return new DiskCopy(node, place)
  }

  /** Restores the copy. The node must be stopped. */
  putBack(): void {
    rmSync(this.#node.settings.data, { recursive: true, force: true })
    cpSync(this.#place, this.#node.settings.data, { recursive: true })
  }
}
