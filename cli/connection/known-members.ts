/** Remembers the members of a cluster between commands, in one file for each address that the user has named. */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, isAbsolute, join } from 'node:path'
import type { Terminal } from '../common/terminal.ts'

export interface KnownMembers {
  readonly clusterIds: readonly string[]
  readonly epoch: string | null
  readonly learnedAtMs: number
  readonly members: readonly { readonly id: string; readonly http: string }[]
}

/** Returns the path of the cache file for a URL, or null if the environment names no cache directory. */
export function fileOfKnownMembers(url: string, env: Terminal['env']): string | null {
  const home = env['HOME'] && join(env['HOME'], '.cache')
  const cache = [env['XDG_CACHE_HOME'], env['LOCALAPPDATA'], home].find(
    (path) => path && isAbsolute(path)
  )
  return cache ? join(cache, 'anneal', 'members', `${encodeURIComponent(url)}.json`) : null
}

/** Reads the cache file. Returns null if it is missing or damaged. */
export function readKnownMembers(file: string): KnownMembers | null {
  try {
    const known: unknown = JSON.parse(readFileSync(file, 'utf8'))
    return isKnownMembers(known) ? known : null
  } catch {
    return null
  }
}

/** Checks the names and the addresses. A damaged epoch or time only makes the command learn the members again. */
function isKnownMembers(value: unknown): value is KnownMembers {
  if (typeof value !== 'object' || value === null) return false
  if (!('clusterIds' in value && Array.isArray(value.clusterIds))) return false
  if (!('members' in value && Array.isArray(value.members))) return false
  return (
    value.clusterIds.every((id) => typeof id === 'string') &&
    value.members.every((one) => typeof one?.id === 'string' && typeof one.http === 'string')
  )
}

export function writeKnownMembers(file: string, known: KnownMembers): void {
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
    const temporary = `${file}.${process.pid}`
    writeFileSync(temporary, JSON.stringify(known), { mode: 0o600 })
    renameSync(temporary, file)
  } catch {
    // A command must also work on a read-only file system.
  }
}
