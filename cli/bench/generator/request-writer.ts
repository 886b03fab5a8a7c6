import { randomFillSync } from 'node:crypto'
import { tokenFromEnvironment } from '../../../client/index.ts'
import { createRandom, keyName } from './keys.ts'

/** Builds the requests of one connection. It reuses its buffers, so a request is valid only until the next call. */
export class RequestWriter {
  readonly #get: Buffer
  readonly #put: Buffer
  readonly #keyAt: number
  readonly #valueAt: number
  #writes = 0

  constructor(host: string, bucket: string, valueBytes: number, seed: number, token?: string) {
    const path = `/kv/${encodeURIComponent(bucket)}/`
    const target = `${path}${keyName(0)} HTTP/1.1\r\nHost: ${host}\r\n${authorization(token)}`
    const head = `PUT ${target}Content-Type: application/octet-stream\r\nContent-Length: ${valueBytes}\r\n\r\n`
    // LevelDB compresses its blocks, so a value of zeros would cost it almost nothing.
    const random = createRandom(seed)
    const value = new Uint8Array(valueBytes).map(() => random() * 256)
    this.#get = Buffer.from(`GET ${target}\r\n`)
    this.#put = Buffer.concat([Buffer.from(head), value])
    this.#keyAt = `GET ${path}`.length
    this.#valueAt = head.length
  }

  get(key: number): Buffer {
    this.#get.write(keyName(key), this.#keyAt, 'latin1')
    return this.#get
  }

  /** Replaces the value with new random bytes. */
  renewValue(): void {
    randomFillSync(this.#put, this.#valueAt)
  }

  /** Builds a write. An empty context makes it blind. */
  put(key: number, causalContext: string): Buffer {
    this.#put.write(keyName(key), this.#keyAt, 'latin1')
    // Each value differs from the previous one, so that the server cannot skip the write.
    const stampBytes = Math.min(4, this.#put.length - this.#valueAt)
    this.#writes++
    for (let i = 0; i < stampBytes; i++) this.#put[this.#valueAt + i] = this.#writes >>> (8 * i)
    if (causalContext === '') return this.#put
    return Buffer.concat([
      this.#put.subarray(0, this.#valueAt - '\r\n'.length),
      Buffer.from(`Causal-Context: ${causalContext}\r\n\r\n`, 'latin1'),
      this.#put.subarray(this.#valueAt)
    ])
  }
}

function authorization(token = tokenFromEnvironment()): string {
  if (token === null) return ''
  return `Authorization: Bearer ${typeof token === 'string' ? token : token()}\r\n`
}
