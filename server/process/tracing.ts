import type { Log } from '../../core/ports.ts'
import type { Config } from '../config/schema.ts'
import type { OpenTelemetry } from './open-telemetry.ts'

/** Loads OpenTelemetry if a setting or a standard variable names a collector. Returns null if tracing is off. */
export async function openTracing(config: Config, log: Log): Promise<OpenTelemetry | null> {
  const { env } = process
  const endpoint =
    config.tracing.endpoint ??
    (env['OTEL_EXPORTER_OTLP_TRACES_ENDPOINT'] || env['OTEL_EXPORTER_OTLP_ENDPOINT'])
  const isDisabled =
    env['OTEL_SDK_DISABLED']?.toLowerCase() === 'true' || env['OTEL_TRACES_EXPORTER'] === 'none'
  if (!endpoint || isDisabled) return null
  const { OpenTelemetry } = await import('./open-telemetry.ts')
  return new OpenTelemetry(config, log)
}
