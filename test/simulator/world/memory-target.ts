import { openTarget } from '../../../backup/target/open-target.ts'
import type { FilePath, Target } from '../../../backup/target/target.ts'
import type { RandomSource, Timers } from '../../../core/ports.ts'
import { pause } from '../../../core/waiting.ts'

/** The files of the targets in memory, by target and path. */
export type TargetFiles = Map<string, Buffer>

/** The targets below this path lie in memory. Any other name is a real target. */
export const memoryTarget = '/memory'
const latencyMsMax = 4

/** Returns a node's port to the targets. Each call waits on the node's timers, so a crashed or paused node changes no file. */
export function targetPort(
  files: TargetFiles,
  timers: Timers,
  random: RandomSource
): typeof openTarget {
  const wait = () => pause(timers, latencyMsMax * random.fraction())
  const inMemory = (name: string): Target => {
    const at = (path: FilePath) => `${name}/${path}`
    return {
      name,
      async list(folder) {
        await wait()
        const prefix = at(`${folder}/`)
        const found = [...files].filter(([path]) => path.startsWith(prefix))
        return new Map(found.map(([path, { length }]) => [path.slice(prefix.length), length]))
      },
      async read(path, { start, length }) {
        await wait()
        const file = files.get(at(path))
        return file === undefined ? null : Buffer.from(file.subarray(start, start + length))
      },
      async write(path, content) {
        await wait()
        files.set(at(path), Buffer.from(content ?? []))
      },
      async remove(path) {
        await wait()
        files.delete(at(path))
      }
    }
  }
  return (name, ...more) =>
    name.startsWith(memoryTarget) ? inMemory(name) : openTarget(name, ...more)
}
