import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')
const dockerfile = readFileSync(join(root, 'deploy/Dockerfile'), 'utf8').replaceAll(/\\\n/g, ' ')

/** Returns the arguments of each instruction with this name in deploy/Dockerfile. */
export function instructions(name: string): readonly string[] {
  return [...dockerfile.matchAll(new RegExp(`^${name}\\s+(.+)$`, 'gm'))].map(
    ([, rest = '']) => rest
  )
}

/** The settings that the image gives a node. */
export const imageEnvironment: Readonly<Record<string, string>> = Object.fromEntries(
  instructions('ENV').flatMap((line) =>
    [...line.matchAll(/(\w+)=(\S+)/g)].map(([, name = '', value = '']) => [name, value])
  )
)

const rootScript = readFileSync(join(root, 'deploy/release/image-root.sh'), 'utf8')

/** The programs that the image has in /usr/bin. */
export const imageTools: readonly string[] =
  /^tools=\(\/usr\/bin\/\{(.+)\}\)$/m.exec(rootScript)?.[1]?.split(',') ?? []
