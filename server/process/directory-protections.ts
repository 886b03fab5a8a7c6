/**
 * Keeps a secured data directory secured. An empty file stands for each protection with which the directory has served, and a
 * node starts without that protection only after the operator has deleted the file. Earlier releases ignore the files.
 */

import { closeSync, existsSync, fsyncSync, openSync, writeFileSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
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

/** Stays when the operator deletes `requires-tokens`, so that the records of the cluster do not bring that file back. */
const hadTokens = 'had-tokens'

/** Errors: ConfigError if the settings lack a protection that the data directory requires. */
export async function checkProtections(config: Config): Promise<void> {
  const names = await readdir(config.node.data)
  refuseLossOf(
    protections.filter(({ file, isOn }) => names.includes(file) && !isOn(config)),
    config
  )
}

/** What the data directory says about tokens. `given-up` means that the operator has deleted `requires-tokens`. */
export async function tokensOfDirectory({
  node
}: Config): Promise<'required' | 'given-up' | 'unknown'> {
  const names = await readdir(node.data)
  if (names.includes(tokens.file)) return 'required'
  return names.includes(hadTokens) ? 'given-up' : 'unknown'
}

/** Records the protections of the settings. It blocks, so that the node serves no data before the files are durable. */
export function recordProtections(config: Config, log: Log): void {
  record(
    protections.filter(({ isOn }) => isOn(config)),
    config,
    log
  )
}

/** Records that the directory needs tokens, although the settings have no root token. */
export function recordNeedForTokens(config: Config, log: Log): void {
  record([tokens], config, log)
}

/** Errors: always the ConfigError of a node that lacks the root token which its directory requires. */
export function refuseLossOfTokens(config: Config): void {
  refuseLossOf([tokens], config)
}

function record(required: readonly Protection[], { node }: Config, log: Log): void {
  const files = required.map(({ file }) => file).concat(required.includes(tokens) ? hadTokens : [])
  try {
    for (const file of files) if (!existsSync(join(node.data, file))) createDurably(node.data, file)
  } catch (error) {
    // A node must start on a full disk, so that its clients can delete keys.
    log.warn({ error }, 'cannot record in the data directory that it is secured')
  }
}

function createDurably(directory: string, file: string): void {
  writeFileSync(join(directory, file), '', { flush: true, mode: 0o600 })
  const descriptor = openSync(directory, 'r')
  try {
    fsyncSync(descriptor)
  } finally {
    closeSync(descriptor)
  }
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
