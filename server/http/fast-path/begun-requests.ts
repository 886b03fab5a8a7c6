import type { IncomingMessage } from 'node:http'
import type { KeyView, WriteReceipt } from '../../requests/data-service.ts'

/** What has become of a request before the framework is given it. */
export interface BegunRequest {
  /** On the monotonic clock. */
  readonly arrivedMs: number
  /** Of a write, whose body cannot be read a second time. */
  readonly body?: Buffer
  /** What comes of a read; absent where it has not been carried out. */
  readonly view?: Promise<KeyView> | undefined
  /** The same of a write. */
  readonly receipt?: Promise<WriteReceipt> | undefined
}

const begun = new WeakMap<IncomingMessage, BegunRequest>()

/** Undefined for nearly every request. */
export function begunOf(request: IncomingMessage): BegunRequest | undefined {
  return begun.get(request)
}

export function noteBegun(request: IncomingMessage, state: BegunRequest): void {
  begun.set(request, state)
}
