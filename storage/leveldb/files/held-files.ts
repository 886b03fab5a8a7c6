import { type FileHandle, open, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { diskSizeOf } from './disk-space.ts'

/** The directory is looked at more often while it changes, because a compaction may delete a small table soon after writing it. */
const pollMs = { changing: 10, quiet: 100 }
const quietAfterPolls = 200
/**
 * No further file is held while this many wait to be freed, or while those may take this share of the free space. A disk that
 * frees slowly then holds LevelDB back, and neither the space nor a stop waits for long.
 */
const waitingMax = { files: 32, share: 1 / 16 }

/**
 * Keeps the tables and logs of a database open, so that LevelDB only removes their names. It deletes files under its mutex,
 * for which the event loop waits too, and freeing the blocks of a compaction's tables can take a second.
 *
 * A deleted file is closed at once, in the thread pool. The kernel frees it also after a crash. If there are more files than
 * `filesMax`, the newest are held, because the upper levels are compacted most often. See docs/internals/storage.md#slow-flushes.
 */
export class HeldFiles {
  readonly #directory: string
  readonly #filesMax: number
  readonly #fileBytesMax: number
  readonly #held = new Map<string, FileHandle>()
  readonly #stopping = new AbortController()
  readonly #running: Promise<void>
  /** The files that wait to be closed, and the end of the last one. */
  readonly #freeing = { count: 0, done: Promise.resolve() }

  constructor(directory: string, filesMax: number, fileBytesMax: number) {
    this.#directory = directory
    this.#filesMax = filesMax
    this.#fileBytesMax = fileBytesMax
    this.#running = this.#run()
  }

  /** Resolves when all files are closed. */
  async close(): Promise<void> {
    this.#stopping.abort()
    await this.#running
    for (const name of this.#held.keys()) this.#release(name)
    await this.#freeing.done
  }

  async #run(): Promise<void> {
    let changed = { mtimeMs: 0, polls: 0, isListed: false }
    while (this.#filesMax > 0 && !this.#stopping.signal.aborted) {
      try {
        const { mtimeMs } = await stat(this.#directory)
        const isNew = mtimeMs !== changed.mtimeMs
        if (isNew) changed = { mtimeMs, polls: 0, isListed: false }
        // A second change within the same tick of the kernel's clock leaves the time as it is, so each one is listed twice.
        if (!changed.isListed) changed.isListed = (await this.#follow()) && !isNew
      } catch {
        // LevelDB reports a failing disk. Meanwhile it frees the new files itself.
      }
      const isQuiet = changed.polls++ > quietAfterPolls
      await sleep(isQuiet ? pollMs.quiet : pollMs.changing, null, {
        signal: this.#stopping.signal,
        ref: false
      }).catch(() => {})
    }
  }

  /** Releases the files that are gone, and opens the new ones. Returns false if some must wait for room. */
  async #follow(): Promise<boolean> {
    const names = (await readdir(this.#directory)).filter((name) => /^\d+\.(ldb|log)$/.test(name))
    names.sort((a, b) => Number.parseInt(b, 10) - Number.parseInt(a, 10))
    const wanted = new Set(names.slice(0, this.#filesMax))
    for (const name of this.#held.keys()) if (!wanted.has(name)) this.#release(name)
    if (this.#freeing.count >= waitingMax.files) return false
    if (this.#freeing.count > 0) {
      const { freeBytes } = await diskSizeOf(this.#directory)
      if (this.#freeing.count * this.#fileBytesMax > waitingMax.share * freeBytes) return false
    }
    for (const name of wanted.difference(this.#held)) {
      if (this.#held.size + this.#freeing.count >= this.#filesMax) return false
      this.#held.set(name, await open(join(this.#directory, name)))
    }
    return true
  }

  /** Closes one file after the other, so that the frees occupy only one thread of the pool. */
  #release(name: string): void {
    const [file, freeing] = [this.#held.get(name), this.#freeing]
    this.#held.delete(name)
    freeing.count++
    freeing.done = freeing.done.then(async () => {
      await file?.close().catch(() => {})
      freeing.count--
    })
  }
}
