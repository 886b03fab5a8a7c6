import type { Contradiction } from './config-error.ts'
import type { Config } from './schema.ts'

export const tlsListeners = ['http', 'peer'] as const
export type TlsListener = (typeof tlsListeners)[number]

/** The paths of the PEM files of one listener. */
export interface TlsFiles {
  readonly cert: string
  readonly key: string
  readonly ca: string | null
}

/** The TLS settings of one listener. A path is null if it is not set. */
interface TlsSettings {
  readonly cert: string | null
  readonly key: string | null
  readonly ca: string | null
  readonly allowPlain: boolean
}

/** Returns the TLS settings of one listener, with those of `tls` filled in. */
export function tlsSettingsOf(config: Config, listener: TlsListener): TlsSettings {
  const own = config[listener].tls
  const shared = config.tls
  return {
    cert: own.cert ?? shared.cert,
    key: own.key ?? shared.key,
    ca: own.ca ?? shared.ca,
    allowPlain: own.allowPlain ?? shared.allowPlain
  }
}

/**
 * Lists the missing TLS settings, each with the problem and advice. An incomplete set of files is an error, and never
 * falls back to plain text.
 */
export function missingTlsSettings(config: Config): Contradiction[] {
  const isUsed = (listener: TlsListener) => tlsSettingsOf(config, listener).cert !== null
  const isCaUnused = config.tls.ca !== null && !tlsListeners.some(isUsed)
  return tlsListeners.flatMap((listener) => {
    const files = tlsSettingsOf(config, listener)
    const needsCa = listener === 'peer' || config.http.tls.clientAuth
    const isAskedFor = config[listener].tls.ca !== null || (listener === 'http' && needsCa)
    if (files.cert === null && files.key === null && !isAskedFor && !isCaUnused) return []
    const needed = needsCa ? (['cert', 'key', 'ca'] as const) : (['cert', 'key'] as const)
    const problem = `is missing, and TLS for ${listener === 'peer' ? 'peers' : 'clients'} needs it`
    return needed
      .filter((name) => files[name] === null)
      .map((name): Contradiction => [`${listener}.tls.${name}`, problem, `set it or tls.${name}`])
  })
}
