import { isatty } from 'node:tty'
import { type DestinationStream, pino, stdTimeFunctions } from 'pino'
import { prettyFactory } from 'pino-pretty'
import type { Clock, Log } from '../../core/ports.ts'
import { hideKeys, logFields, logText } from './log-fields.ts'
import { descriptors, openOutput } from './output.ts'

export type LogLevel = keyof Log | 'silent'

export interface LogOptions {
  readonly level: LogLevel
  /** Human-readable lines instead of JSON. */
  readonly pretty: boolean
  /** The node id, added to every line. */
  readonly node: string
  /** Default: standard output. */
  readonly descriptor?: number
  /** Takes the lines in place of the descriptor. */
  readonly destination?: DestinationStream
}

export interface AdjustableLog extends Log {
  setLevel(level: LogLevel): void
}

/** Logs one JSON line per event. It never waits for its reader: see `openOutput`. */
export function createLog(options: LogOptions): AdjustableLog {
  const { descriptor = descriptors.log } = options
  const destination: DestinationStream = options.destination ?? {
    write: openOutput(descriptor, (leftOut) =>
      logger.error({ leftOut }, 'dropped log lines, because the output was not read or was full')
    )
  }
  const logger = pino(
    {
      level: options.level,
      base: { node: options.node },
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      // `logFields` has already serialised errors.
      serializers: { err: (error: unknown) => error }
    },
    options.pretty ? prettyStream(destination, descriptor) : destination
  )
  const log = logTo((level, fields, message) => {
    if (!logger.isLevelEnabled(level)) return
    const shown = logFields(fields)
    if (!logger.isLevelEnabled('debug')) hideKeys(shown)
    logger[level](shown, logText(message))
  })
  return {
    ...log,
    setLevel(level) {
      logger.level = level
    }
  }
}

function prettyStream(destination: DestinationStream, descriptor: number): DestinationStream {
  const prettify = prettyFactory({
    colorize: isatty(descriptor) && (process.env['NO_COLOR'] ?? '') === '',
    translateTime: 'SYS:HH:MM:ss.l',
    singleLine: true,
    // Keep errors on one line.
    errorLikeObjectKeys: []
  })
  return { write: (line) => destination.write(prettify(line)) }
}

function logTo(write: (level: keyof Log, fields: object, message: string) => void): Log {
  return {
    debug: (fields, message) => write('debug', fields, message),
    info: (fields, message) => write('info', fields, message),
    warn: (fields, message) => write('warn', fields, message),
    error: (fields, message) => write('error', fields, message)
  }
}

const minuteMs = 60_000
const eventNamesMax = 1000

interface EventTally {
  readonly level: keyof Log
  readonly message: string
  count: number
}

/**
 * Limits each event, identified by level and message, to `perMinute` lines. The first call after the minute logs how
 * many lines were dropped.
 */
export function rateLimitedLog(log: Log, clock: Clock, perMinute: number): Log {
  const tallies = new Map<string, EventTally>()
  let minuteEndMs = -Infinity

  return logTo((level, fields, message) => {
    const nowMs = clock.monotonic()
    if (nowMs >= minuteEndMs) {
      for (const { level, message, count } of tallies.values()) {
        const leftOut = count - perMinute
        if (leftOut > 0) log[level]({ leftOut }, `${message} (left out: ${leftOut} more like this)`)
      }
      tallies.clear()
      minuteEndMs = nowMs + minuteMs
    }
    // Messages should be constants. If they are not, the excess shares one tally to bound the map.
    const known = tallies.has(`${level} ${message}`) || tallies.size < eventNamesMax
    const name = known ? message : 'other events'
    const tally = tallies.getOrInsertComputed(`${level} ${name}`, () => ({
      level,
      message: name,
      count: 0
    }))
    if (++tally.count <= perMinute) log[level](fields, message)
  })
}
