import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto'
import { type ByteWriter, equalBytes } from '../../core/bytes.ts'
import { AnnealError, checkInput, DecodeError } from '../../core/errors.ts'
import { checksum64, checksumBytes } from '../../core/hash.ts'
import { cleanSecret } from '../../core/typed-text.ts'

const plainFormat = 0x01
const encryptedFormat = 0x02
const keyIdBytes = 8
const saltBytes = 32
const headBytes = 1 + keyIdBytes + saltBytes
const tagBytes = 16
const keyCharactersMin = 32
/** Each key encrypts one message, so the nonce need not vary. */
const iv = new Uint8Array(12)

interface KeyForm {
  readonly key: string
  readonly id: Buffer
}

/** The part is encrypted with another key, or only one of the part and the reader has a key. */
export class KeyMismatch extends DecodeError {}

/**
 * Protects the parts of a backup: blocks, indexes and manifests. Each is a Zstandard frame.
 *
 *   plain       0x01 | frame | XXH3-64 of (place | 0x00 | frame)
 *   encrypted   0x02 | key id 8 | salt 32 | AES-256-GCM of the frame, with its tag
 *
 * The AES key is HKDF-SHA256(the operator's key, salt, place). `place` names the file and the part within it, so a part
 * cannot be moved. A part is sealed with the `cleanSecret` of the key. Releases up to 0.8.0 took the key as it was given, so
 * that form opens a part too.
 */
export class Envelope {
  readonly #key: string | null
  /** The clean key and the given one, by their ids. */
  readonly #forms: readonly [KeyForm, KeyForm]
  readonly #randomSalt: (length: number) => Uint8Array

  /** Errors: `bad_parameter` for a short key. */
  constructor(key: string | null, randomSalt: (length: number) => Uint8Array = randomBytes) {
    if (key !== null && !mayBeBackupKey(key)) {
      const message = `the backup key must be a random text of at least ${keyCharactersMin} characters; \`openssl rand -hex 32\` makes one`
      throw new AnnealError('bad_parameter', message)
    }
    this.#key = key
    this.#randomSalt = randomSalt
    this.#forms = [formOf(cleanSecret(key ?? '')), formOf(key ?? '')]
  }

  /** Returns an envelope that opens only what this one seals. */
  forCleanKey(): Envelope {
    const [clean] = this.#forms
    return this.#key === null || this.#key === clean.key
      ? this
      : new Envelope(clean.key, this.#randomSalt)
  }

  get isEncrypted(): boolean {
    return this.#key !== null
  }

  /** Appends the part to `writer`. */
  seal(place: string, frame: Uint8Array, writer: ByteWriter): ByteWriter {
    if (this.#key === null)
      return writer.uint8(plainFormat).bytes(frame).bytes(checksumOf(place, frame))
    const salt = this.#randomSalt(saltBytes)
    const [{ key, id }] = this.#forms
    const aes = createCipheriv('aes-256-gcm', aesKey(key, salt, place), iv)
    writer.uint8(encryptedFormat).bytes(id).bytes(salt)
    return writer.bytes(aes.update(frame)).bytes(aes.final()).bytes(aes.getAuthTag())
  }

  /** Returns the frame. Errors: KeyMismatch; DecodeError if the part is damaged. */
  open(place: string, part: Buffer): Buffer {
    if (part[0] === plainFormat) return this.#check(place, part)
    checkInput(part[0] === encryptedFormat, 'it has an unknown format')
    return this.#decrypt(place, part)
  }

  #check(place: string, part: Buffer): Buffer {
    const frame = part.subarray(1, -checksumBytes)
    checkInput(
      equalBytes(checksumOf(place, frame), part.subarray(-checksumBytes)),
      'its checksum does not match'
    )
    // With access to the target, an attacker could forge a plain part.
    if (this.#key !== null) {
      throw new KeyMismatch(
        'it is not encrypted, and a key is set; if you made it without a key, read it with --unencrypted'
      )
    }
    return frame
  }

  #decrypt(place: string, part: Buffer): Buffer {
    if (this.#key === null) throw new KeyMismatch('it is encrypted; give its key with --key-file')
    const form = this.#forms.find(({ id }) => id.equals(part.subarray(1, 1 + keyIdBytes)))
    if (form === undefined) throw new KeyMismatch('it is encrypted with another key')
    const key = aesKey(form.key, part.subarray(1 + keyIdBytes, headBytes), place)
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

/** Whether a text is long enough for a key. */
export function mayBeBackupKey(text: string): boolean {
  return text.length >= keyCharactersMin && !text.includes('\ufffd')
}

function formOf(key: string): KeyForm {
  return { key, id: Buffer.from(hkdfSync('sha256', key, '', 'anneal backup key id', keyIdBytes)) }
}

function checksumOf(place: string, frame: Uint8Array): Uint8Array {
  return checksum64(Buffer.from(`${place}\0`), frame)
}

function aesKey(key: string, salt: Uint8Array, place: string): Buffer {
  return Buffer.from(hkdfSync('sha256', key, salt, `anneal backup ${place}`, 32))
}
