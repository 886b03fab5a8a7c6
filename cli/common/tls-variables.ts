import { agentFor, tlsFromEnvironment } from '../../client/tls.ts'
import { CliExit, exitCodes } from './exit.ts'
import type { Terminal } from './terminal.ts'

/** Throws CliExit unless the files that ANNEAL_CACERT and the like name can be used. Every client then reads them. */
export function checkTlsVariables({ env }: Terminal): void {
  try {
    agentFor(tlsFromEnvironment(env))
  } catch (thrown) {
    if (thrown instanceof TypeError) throw new CliExit(exitCodes.usage, thrown.message)
    throw thrown
  }
}
