import type { KeyView } from '../data/data-request.ts'
import type { Hold } from '../process/fair-share.ts'
import type { WatchClient } from './watch-client.ts'

/** `progress` carries only a newer cursor, and shows that the stream is alive. */
export type WatchEvent =
  | { readonly type: 'put'; readonly cursor: string; readonly key: string; readonly view: KeyView }
  | { readonly type: 'delete'; readonly cursor: string; readonly key: string }
  | { readonly type: 'synced' | 'progress'; readonly cursor: string }

export interface StreamClient extends WatchClient {
  /** The memory of the client's request. Without it, values count as this node's own work. */
  readonly memory?: Hold
  /** Called once, when the stream is subscribed and its cursor is accepted. */
  begin(): void
  /** Queues an event. It may throw to end the stream. */
  send(event: WatchEvent): void
  /** Resolves when the client can take more events. Rejects if it is too slow. */
  drained(): Promise<void>
}

export interface StreamRequest {
  readonly bucket: string
  readonly prefix: string
  /** The cursor of an earlier event, or how to start without one. */
  readonly from: { readonly cursor: string } | 'present' | 'now'
  readonly client: StreamClient
}
