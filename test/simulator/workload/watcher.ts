import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import type { WatchEvent } from '../../../server/watch/stream-request.ts'

/** A client that keeps a copy of the keys under a prefix, and can resume its watch on any node. */
export class Watcher {
  readonly bucket: string
  readonly prefix: string
  /** The ETag of each key that has a value. */
  readonly state = new Map<string, string>()
  /** The events of the current stream, except `progress`. */
  events: WatchEvent[] = []
  cursor: string | null = null
  isSynced = false
  /** Why the current stream has ended; null while it runs. */
  ending: AnnealError | null = null
  node: Node | null = null
  /** Called for each event, after it was applied. */
  onEvent: (event: WatchEvent) => void = () => {}
  #leave: () => void = () => {}

  constructor(bucket: string, prefix = '') {
    this.bucket = bucket
    this.prefix = prefix
  }

  /** Continues on a node. After `cursor_expired` it discards its state and starts over, as the client of a cache would. */
  connect(node: Node, withoutCursor: 'present' | 'now' = 'present'): void {
    this.disconnect()
    if (this.ending?.code === 'cursor_expired') this.cursor = null
    if (this.cursor === null) this.state.clear()
    const listeners: (() => void)[] = []
    let isConnected = true
    this.#leave = () => {
      isConnected = false
      for (const listener of listeners.splice(0)) listener()
    }
    this.node = node
    this.events = []
    this.ending = null
    const client = {
      checkAccess() {},
      onGone: (listener: () => void) => void listeners.push(listener),
      begin() {},
      send: (event: WatchEvent) => isConnected && this.#apply(event),
      async drained() {}
    }
    const { bucket, prefix, cursor } = this
    const from = cursor === null ? withoutCursor : { cursor }
    node.watches.stream({ bucket, prefix, from, client }).catch((thrown: unknown) => {
      if (!isConnected) return
      this.ending = AnnealError.from(thrown)
      this.isSynced = false
    })
  }

  disconnect(): void {
    this.#leave()
    this.node = null
    this.isSynced = false
  }

  #apply(event: WatchEvent): void {
    this.cursor = event.cursor
    if (event.type === 'progress') return
    this.events.push(event)
    if (event.type === 'put') this.state.set(event.key, event.view.etag)
    else if (event.type === 'delete') this.state.delete(event.key)
    else this.isSynced = true
    this.onEvent(event)
  }
}
