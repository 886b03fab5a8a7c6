import { type ConfigSources, loadConfig } from './config/load-config.ts'
import { readRootTokens } from './gateway/root-tokens.ts'
import { createLog } from './process/log.ts'
import { descriptors } from './process/output.ts'
import { openTls } from './tls/node-tls.ts'

/**
 * Makes the checks of a start that need neither a port nor the data directory. Warnings go to standard error.
 *
 * Errors: those of the start.
 */
export async function checkConfig(sources: ConfigSources): Promise<void> {
  const config = loadConfig(sources)
  const { node, http } = config
  const descriptor = descriptors.errors
  const log = createLog({ level: 'warn', pretty: true, node: node.id, descriptor })
  await openTls(config, log)
  if (http.auth.rootTokenFile !== null) readRootTokens(http.auth.rootTokenFile)
}
