import type { Log } from '../../core/ports.ts'

/** A log that discards every line. */
export const silentLog: Log = { debug() {}, info() {}, warn() {}, error() {} }
