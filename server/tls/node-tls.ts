import { isDeepStrictEqual } from 'node:util'
import { notReady } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import { parseAddress } from '../config/address.ts'
import { ConfigError } from '../config/config-error.ts'
import { reachable } from '../config/processes.ts'
import type { Config } from '../config/schema.ts'
import { type TlsFiles, type TlsListener, tlsSettingsOf } from '../config/tls-settings.ts'
import { CredentialFiles, NotYetValid } from './credential-files.ts'
import { TlsFileError } from './credentials.ts'
import { TlsEndpoint } from './endpoint.ts'

/** The endpoints of a node. Null for a listener without TLS. */
export type NodeTls = Readonly<Record<TlsListener, TlsEndpoint | null>>

/**
 * How often the files are read. Polling works where file events do not: on network mounts, and when Kubernetes swaps a
 * link to a parent folder.
 */
const pollMs = 5000

/**
 * Loads the TLS files and keeps watching them.
 *
 * Errors: ConfigError if the files cannot be used; `not_ready` if a certificate is not valid yet.
 */
export async function openTls(config: Config, log: Log): Promise<NodeTls> {
  const open = async (listener: TlsListener): Promise<TlsEndpoint | null> => {
    const paths = filesOf(config, listener)
    if (paths === null) return null
    const isMutual = isDeepStrictEqual(paths, filesOf(config, 'peer'))
    const verifiesClients = listener === 'peer' || config.http.tls.clientAuth
    const advertised = listener === 'peer' ? config.node.advertisePeer : config.node.advertiseHttp
    const options = {
      listener,
      files: paths,
      isMutual,
      verifiesClients,
      host: parseAddress(advertised ?? reachable(config.node[listener])).host,
      log
    }
    const files = await CredentialFiles.open(options).catch((thrown: unknown) => {
      // A supervisor restarts no node with wrong settings, but a restart mends this.
      if (thrown instanceof NotYetValid) throw notReady(thrown.message)
      if (!(thrown instanceof TlsFileError)) throw thrown
      const setting = config[listener].tls.cert === null ? 'tls' : `${listener}.tls`
      throw new ConfigError([{ setting, source: 'its files', message: thrown.message }])
    })
    setInterval(() => void files.reload('poll'), pollMs).unref()
    const { allowPlain } = tlsSettingsOf(config, listener)
    if (allowPlain) log.warn({ listener }, 'connections without TLS are still allowed')

    return new TlsEndpoint({ listener, files, allowPlain, verifiesClients, log })
  }
  return { http: await open('http'), peer: await open('peer') }
}

/** Reads the files now, and logs the outcome even if nothing has changed. */
export function reloadTls(tls: NodeTls): void {
  for (const endpoint of endpointsOf(tls)) void endpoint.options.files.reload('operator')
}

export function endpointsOf({ http, peer }: NodeTls): readonly TlsEndpoint[] {
  return [http, peer].filter((endpoint) => endpoint !== null)
}

export function hasFailedReload(tls: NodeTls): boolean {
  return endpointsOf(tls).some(({ options }) => options.files.failure !== null)
}

/** Returns null for a listener without TLS. */
function filesOf(config: Config, listener: TlsListener): TlsFiles | null {
  const { cert, key, ca } = tlsSettingsOf(config, listener)
  return cert === null || key === null ? null : { cert, key, ca }
}
