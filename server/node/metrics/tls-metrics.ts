import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { endpointsOf, hasFailedReload } from '../../tls/node-tls.ts'
import type { Node } from '../node.ts'
import type { MetricEntry, MetricTable } from './node-metrics.ts'

export function tlsMetrics({ tls, clock }: Node): MetricTable {
  const endpoints = endpointsOf(tls)
  const byListener = (help: string, read: (one: TlsEndpoint) => number | null): MetricEntry => [
    help,
    endpoints.map((one) => [one.options.listener, read(one)]),
    'listener'
  ]
  const secondsUntil = (ms: number | null) => ms && Math.floor((ms - clock.now()) / 1000)
  return {
    anneal_tls_certificate_expiry_seconds: byListener(
      'Time until the certificate in force, or a CA on its path, expires',
      ({ options }) => secondsUntil(options.files.path.expiry.endMs)
    ),
    anneal_tls_ca_expiry_seconds: byListener(
      'Time until a CA on the path of the certificate expires',
      ({ options }) => secondsUntil(options.files.path.caExpiry?.endMs ?? null)
    ),
    anneal_tls_reload_failed: [
      '1 if the TLS files on disk cannot be used, and earlier ones are in force',
      Number(hasFailedReload(tls))
    ],
    anneal_tls_plain_connections: byListener(
      'Open incoming connections without TLS',
      ({ openPlain }) => openPlain
    ),
    anneal_tls_connections_total: [
      'Incoming connections of listeners with TLS',
      endpoints.flatMap(({ options, counts }) =>
        Object.entries(counts).map(([outcome, n]) => [[options.listener, outcome], n] as const)
      ),
      'listener',
      'outcome'
    ]
  }
}
