import { ByteReader, ByteWriter, toHex } from '../../core/bytes.ts'
import { contentBytesMax, decodeNames, encodeNames, wantedMax } from './gossip-codec.ts'
import { decodeIds, encodeIds } from './incarnation-archives.ts'
import type { StartupReadGate } from './startup-read-gate.ts'
import {
  decodeWatermark,
  encodeWatermark,
  nameOfContent,
  nameOfWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { Watermarks } from './watermarks.ts'

export interface WatermarkExchangeOptions {
  readonly watermarks: Watermarks
  readonly startupGate: Pick<StartupReadGate, 'heard' | 'hasHeard'>
  readonly partitions: number
  /** Whether both this node and the peer are replicas of the partition. */
  readonly isShared: (partition: number, peer: string) => boolean
}

/** Asks a peer for the watermarks with these concatenated names. Resolves with no bytes if it does not answer. */
type FetchContents = (peer: string, wanted: Buffer) => Promise<Uint8Array>

/**
 * Exchanges watermarks within report gossip. A message carries only their names, and the receiver fetches the
 * watermarks that it does not know.
 */
export class WatermarkExchange {
  readonly #options: WatermarkExchangeOptions
  readonly #fetch: FetchContents

  constructor(options: WatermarkExchangeOptions, fetch: FetchContents) {
    this.#options = options
    this.#fetch = fetch
  }

  /** Encodes the names of this node's watermarks in the partitions that it shares with the peer. */
  namesFor(peer: string): Buffer {
    const { watermarks, partitions, isShared } = this.#options
    const names = Array.from({ length: partitions }, (_, partition) => {
      const vector = watermarks.vector(partition)
      return vector.size > 0 && isShared(partition, peer) ? nameOfWatermark(vector) : null
    })
    return encodeNames(names)
  }

  /** Encodes as many of the wanted watermarks as fit into a message. Errors: DecodeError. */
  contentsOf(wanted: Uint8Array): Buffer {
    const writer = new ByteWriter(64)
    for (const id of decodeIds(wanted, wantedMax)) {
      const vector = this.#options.watermarks.vectorNamed(toHex(encodeIds([id])))
      if (vector !== null) writer.lengthPrefixed(encodeWatermark(vector))
      if (writer.length >= contentBytesMax) break
    }
    return writer.finish()
  }

  /** Records the watermarks that a peer has named. Resolves with whether all could be fetched. Errors: DecodeError. */
  async hear(peer: string, encodedNames: Uint8Array): Promise<boolean> {
    const { watermarks, partitions, isShared, startupGate } = this.#options
    const names = decodeNames(encodedNames, partitions)
    const missing = new Set(names.filter((name) => name !== null))
    const vectors = new Map<string | null, WatermarkVector>()
    for (const name of missing) {
      const vector = watermarks.vectorNamed(name)
      if (vector !== null && missing.delete(name)) vectors.set(name, vector)
    }
    // The loop ends when an answer brings no missing watermark.
    for (let before = 0; missing.size > 0 && missing.size !== before; ) {
      before = missing.size
      const wanted = Buffer.from([...missing].slice(0, wantedMax).join(''), 'hex')
      const reader = new ByteReader(await this.#fetch(peer, wanted))
      while (reader.remaining > 0) {
        const content = reader.lengthPrefixed()
        const name = nameOfContent(content)
        if (missing.delete(name)) vectors.set(name, decodeWatermark(content))
      }
    }
    for (const [partition, name] of names.entries()) {
      const vector = vectors.get(name)
      if (vector !== undefined && isShared(partition, peer))
        watermarks.ofPeers.hear(partition, vector)
    }
    const isComplete = names.length > 0 && missing.size === 0
    if (isComplete) startupGate.heard(peer)
    return isComplete
  }
}
