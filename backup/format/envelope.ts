import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes } from 'node:crypto'
import { promisify } from 'node:util'
import { constants, zstdCompress, zstdDecompress } from 'node:zlib'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { messageBytesMax } from '../../core/limits.ts'

const plainFormat = 0x01
const encryptedFormat = 0x02
const checksumBytes = 32
const keyIdBytes = 8
const saltBytes = 32
const headBytes = 1 + keyIdBytes + saltBytes
const tagBytes = 16
const keyCharactersMin = 32
/** Each key encrypts one message, so the nonce need not vary. */
const iv = new Uint8Array(12)
/** The default of 16 KiB would return to the event loop for every few rows. */
const chunkBytesMax = 1024 * 1024

const compress = promisify(zstdCompress)
const decompress = promisify(zstdDecompress)

/** The part is encrypted with another key, or only one of the part and the reader has a key. */
export class KeyMismatch extends DecodeError {}

/**
 * Compresses and protects the parts of a backup: blocks, indexes and manifests. Compression runs off the event loop.
 *
 *   plain       0x01 | Zstandard frame | SHA-256 of (place | 0x00 | frame)
 *   encrypted   0x02 | key id 8 | salt 32 | AES-256-GCM of the frame, with its tag
 *
 * The AES key is HKDF-SHA256(the operator's key, salt, place). `place` names the file and the part within it, so a part
 * cannot be moved.
 */
export class Envelope {
  readonly #key: string | null
  readonly #keyId: Buffer

  /** Errors: `bad_parameter` for a short key. */
  constructor(key: string | null) {
    if (key !== null && (key.length < keyCharactersMin || key.includes('\ufffd'))) {
      const message = `the backup key must be a random text of at least ${keyCharactersMin} characters; \`openssl rand -hex 32\` makes one`
      throw new AnnealError('bad_parameter', message)
    }
    this.#key = key
    this.#keyId = Buffer.from(hkdfSync('sha256', key ?? '', '', 'anneal backup key id', keyIdBytes))
  }

  get isEncrypted(): boolean {
    return this.#key !== null
  }

  /** Returns the part in pieces, to save a copy. */
  async seal(place: string, content: Uint8Array): Promise<Buffer[]> {
    const chunkSize = Math.min(chunkBytesMax, content.length + 1024)
    const params = { [constants.ZSTD_c_compressionLevel]: 1 }
    const frame = await compress(content, { chunkSize, params })
    if (this.#key === null) return [Buffer.of(plainFormat), frame, checksumOf(place, frame)]
    const salt = randomBytes(saltBytes)
    const aes = createCipheriv('aes-256-gcm', aesKey(this.#key, salt, place), iv)
    const head = Buffer.concat([Buffer.of(encryptedFormat), this.#keyId, salt])
    return [head, aes.update(frame), Buffer.concat([aes.final(), aes.getAuthTag()])]
  }

  /** Errors: KeyMismatch; DecodeError if the part is damaged. */
  async open(place: string, part: Buffer): Promise<Buffer> {
    if (part[0] !== plainFormat && part[0] !== encryptedFormat) {
      throw new DecodeError('it has an unknown format')
    }
    const frame = part[0] === plainFormat ? this.#check(place, part) : this.#decrypt(place, part)
    const chunkSize = Math.min(chunkBytesMax, 4 * frame.length + 1024)
    return decompress(frame, { chunkSize, maxOutputLength: messageBytesMax }).catch(() => {
      throw new DecodeError('it cannot be decompressed')
    })
  }

  #check(place: string, part: Buffer): Buffer {
    const frame = part.subarray(1, -checksumBytes)
    if (!checksumOf(place, frame).equals(part.subarray(-checksumBytes))) {
      throw new DecodeError('its checksum does not match')
    }
    // With access to the target, an attacker could forge a plain part.
    if (this.#key !== null) throw new KeyMismatch('it is not encrypted, and a key was given')
    return frame
  }

  #decrypt(place: string, part: Buffer): Buffer {
    if (this.#key === null) throw new KeyMismatch('it is encrypted; give its key with --key-file')
    if (!this.#keyId.equals(part.subarray(1, 1 + keyIdBytes))) {
      throw new KeyMismatch('it is encrypted with another key')
    }
    const key = aesKey(this.#key, part.subarray(1 + keyIdBytes, headBytes), place)
    const aes = createDecipheriv('aes-256-gcm', key, iv, { authTagLength: tagBytes })
    try {
      const frame = aes
        .setAuthTag(part.subarray(-tagBytes))
        .update(part.subarray(headBytes, -tagBytes))
      aes.final()
      return frame
    } catch {
      throw new DecodeError('its authentication tag does not match')
    }
  }
}

export function lengthOf(pieces: readonly Uint8Array[]): number {
  return pieces.reduce((sum, { length }) => sum + length, 0)
}

function checksumOf(place: string, frame: Uint8Array): Buffer {
  return createHash('sha256').update(`${place}\0`).update(frame).digest()
}

function aesKey(key: string, salt: Uint8Array, place: string): Buffer {
  return Buffer.from(hkdfSync('sha256', key, salt, `anneal backup ${place}`, 32))
}
