import { setTimeout } from 'node:timers/promises'
import * as api from '@opentelemetry/api'
import { getNumberFromEnv, getStringFromEnv, setGlobalErrorHandler } from '@opentelemetry/core'
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http'
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto'
import { detectResources, envDetector, resourceFromAttributes } from '@opentelemetry/resources'
import * as sdk from '@opentelemetry/sdk-trace'
import { messageOf } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import { parseTraceparent, type Span, type SpanAttributes } from '../../core/trace.ts'
import type { Config } from '../config/schema.ts'
import { packageVersion } from './package-root.ts'
import { systemClock } from './system-ports.ts'

/** A batch of a thousand operations would otherwise fill the exporter's queue by itself. */
const spansPerRequestMax = 128
const closeMs = 1000
const kinds = { client: api.SpanKind.CLIENT, internal: api.SpanKind.INTERNAL }

/** Records spans with the OpenTelemetry SDK, and exports them over OTLP/HTTP. Only `openTracing` loads this file. */
export class OpenTelemetry {
  readonly #provider: sdk.TracerProvider
  readonly #tracer: api.Tracer
  readonly #perSecondMax: number
  #second = 0
  #sampledInSecond = 0

  constructor({ node, tracing }: Config, log: Log) {
    setGlobalErrorHandler((error) =>
      log.warn({ reason: messageOf(error) }, 'dropped spans: check the OpenTelemetry collector')
    )
    const own = resourceFromAttributes({
      'service.name': 'anneal',
      'service.version': packageVersion,
      'service.instance.id': node.id
    })
    const processor = new sdk.BatchSpanProcessor({
      exporter: exporterTo(tracing.endpoint),
      scheduledDelayMillis: getNumberFromEnv('OTEL_BSP_SCHEDULE_DELAY') ?? 1000
    })
    this.#provider = new sdk.TracerProvider({
      resource: own.merge(detectResources({ detectors: [envDetector] })),
      sampler: samplerOf(tracing.sampleRatio),
      spanProcessors: [processor]
    })
    this.#tracer = this.#provider.getTracer('anneal', packageVersion)
    this.#perSecondMax = tracing.maxPerSecond
  }

  forClient(name: string, traceparent: string | undefined): Span | null {
    const second = Math.floor(systemClock.monotonic() / 1000)
    if (second !== this.#second) this.#sampledInSecond = 0
    this.#second = second
    if (this.#sampledInSecond >= this.#perSecondMax) return null
    const span = this.#start(name, traceparent, {
      'db.system.name': 'anneal',
      'db.operation.name': name
    })
    if (span !== null) this.#sampledInSecond++
    return span
  }

  forPeer(name: string, traceparent: string, peer: string): Span | null {
    return this.#start(name, traceparent, { 'anneal.peer': peer })
  }

  /** Sends the remaining spans. It waits for a second at most, and never rejects. */
  async close(): Promise<void> {
    const timeout = setTimeout(closeMs, undefined, { ref: false })
    await Promise.race([this.#provider.shutdown().catch(() => {}), timeout])
  }

  /** Returns null if the request is not sampled. */
  #start(name: string, traceparent: string | undefined, attributes: SpanAttributes): Span | null {
    const parent = parseTraceparent(traceparent)
    const context =
      parent === null
        ? api.ROOT_CONTEXT
        : api.trace.setSpanContext(api.ROOT_CONTEXT, { ...parent, isRemote: true })
    const span = this.#tracer.startSpan(name, { kind: api.SpanKind.SERVER, attributes }, context)
    if (!span.isRecording()) return null
    return recordedSpan(this.#tracer, span, { left: spansPerRequestMax })
  }
}

/** `budget` has the number of spans that the request may still start on this node. */
function recordedSpan(tracer: api.Tracer, span: api.Span, budget: { left: number }): Span {
  const { traceId, spanId } = span.spanContext()
  return {
    traceparent: `00-${traceId}-${spanId}-01`,
    child(name, kind, attributes = {}) {
      if (budget.left-- <= 0) return null
      const context = api.trace.setSpan(api.ROOT_CONTEXT, span)
      const child = tracer.startSpan(name, { kind: kinds[kind], attributes }, context)
      return recordedSpan(tracer, child, budget)
    },
    end(error, attributes = {}) {
      span.setAttributes(attributes)
      if (error !== null)
        span.setAttribute('error.type', error).setStatus({ code: api.SpanStatusCode.ERROR })
      span.end()
    }
  }
}

/** The exporters read the other `OTEL_EXPORTER_OTLP_*` variables themselves. */
function exporterTo(endpoint: string | null): sdk.SpanExporter {
  const protocol =
    getStringFromEnv('OTEL_EXPORTER_OTLP_TRACES_PROTOCOL') ??
    getStringFromEnv('OTEL_EXPORTER_OTLP_PROTOCOL')
  const options = endpoint === null ? {} : { url: `${endpoint.replace(/\/$/, '')}/v1/traces` }
  return protocol === 'http/json' ? new JsonExporter(options) : new ProtobufExporter(options)
}

/** Follows `OTEL_TRACES_SAMPLER`. Without it, a `traceparent` decides, and `ratio` applies to the other requests. */
function samplerOf(ratio: number): sdk.Sampler {
  const name = getStringFromEnv('OTEL_TRACES_SAMPLER') ?? 'parentbased_'
  const ratios = new Map([
    ['always_on', 1],
    ['always_off', 0],
    ['traceidratio', getNumberFromEnv('OTEL_TRACES_SAMPLER_ARG') ?? 1]
  ])
  const rootName = name.replace(/^parentbased_/, '')
  const root = new sdk.TraceIdRatioBasedSampler(ratios.get(rootName) ?? ratio)
  return ratios.has(name) ? root : new sdk.ParentBasedSampler({ root })
}
