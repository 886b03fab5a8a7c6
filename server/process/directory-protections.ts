/**
 * Keeps a secured data directory secured. An empty file stands for each protection with which the directory has served, and a
 * node starts without that protection only after the operator has deleted the file. Earlier releases ignore the files.
 */

import { open, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Log } from '../../core/ports.ts'
import { type Contradiction, refuseContradictions } from '../config/config-error.ts'
import { hostDirectoryOf } from '../config/processes.ts'
import type { Config } from '../config/schema.ts'
import { tlsSettingsOf } from '../config/tls-settings.ts'

interface Protection {
  readonly file: string
  readonly name: string
  readonly setting: string
  readonly isOn: (config: Config) => boolean
}

const tokens: Protection = {
  file: 'requires-tokens',
  name: 'tokens',
  setting: 'http.auth.rootTokenFile',
  isOn: ({ http }) => http.auth.rootTokenFile !== null
}

const protections: readonly Protection[] = [
  tokens,
  {
    file: 'requires-client-tls',
    name: 'TLS for clients',
    setting: 'http.tls.cert',
    isOn: (config) => tlsSettingsOf(config, 'http').cert !== null
  },
  {
    file: 'requires-peer-tls',
    name: 'TLS for peers',
    setting: 'peer.tls.cert',
    isOn: (config) => tlsSettingsOf(config, 'peer').cert !== null
  },
  {
    file: 'requires-client-certificates',
    name: 'client certificates',
    setting: 'http.tls.clientAuth',
    isOn: ({ http }) => http.tls.clientAuth
  }
]

/** Stays when the operator deletes `requires-tokens`, so that the stored tokens do not bring that file back. */
const hadTokens = 'had-tokens'

/** Errors: ConfigError if the settings lack a protection that the data directory requires. */
export async function checkProtections(config: Config): Promise<void> {
  const names = await readdir(config.node.data)
  refuseLossOf(
    protections.filter(({ file, isOn }) => names.includes(file) && !isOn(config)),
    config
  )
}

type StoredTokens = readonly { readonly createdBy: string }[]

/** Whether a token was created with another token. One that an open node has created only precedes the securing of a cluster. */
export function showsSecuredCluster(stored: StoredTokens): boolean {
  return stored.some(({ createdBy }) => createdBy !== '')
}

/**
 * Records the protections of the settings. Call it before the node serves a client. A directory of an earlier release, or a
 * clone, has no record, so its stored tokens count too.
 *
 * Errors: ConfigError if those show that the settings would open the directory.
 */
export async function recordProtections(
  config: Config,
  stored: StoredTokens,
  log: Log
): Promise<void> {
  const { data } = config.node
  const names = await readdir(data)
  const wasSecured = !names.includes(hadTokens) && showsSecuredCluster(stored)
  const required = protections.filter((one) => one.isOn(config) || (one === tokens && wasSecured))
  const files = required.map(({ file }) => file).concat(required.includes(tokens) ? hadTokens : [])
  try {
    for (const file of files) if (!names.includes(file)) await createDurably(data, file)
  } catch (error) {
    // A node must start on a full disk, so that its clients can delete keys.
    log.warn({ error }, 'cannot record in the data directory that it is secured')
  }
  refuseLossOf(
    required.filter(({ isOn }) => !isOn(config)),
    config
  )
}

async function createDurably(directory: string, file: string): Promise<void> {
  await writeFile(join(directory, file), '', { flush: true, mode: 0o600 })
  const handle = await open(directory, 'r')
  await handle.sync().finally(() => handle.close())
}

function refuseLossOf(lost: readonly Protection[], { node }: Config): void {
  refuseContradictions(
    `data directory ${node.data}`,
    lost.map(
      ({ file, name, setting }): Contradiction => [
        setting,
        `is not set, but this data has been served with ${name}`,
        `start the node with its secured settings, or give up ${name} by deleting the file ${file} from ${hostDirectoryOf(node.data)} and from any process-* folder in it`
      ]
    )
  )
}
