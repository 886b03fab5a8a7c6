import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import * as fc from 'fast-check'
import { ByteReader, ByteWriter, equalBytes } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import { makeObjectKey, metaRowKey, parseObjectKey } from '../../../storage/rows/keys.ts'
import {
  decodeRow,
  decodeSealed,
  encodeRow,
  encodeSealed,
  type Row
} from '../../../storage/rows/row-codec.ts'
import { decodeIdentity, encodeIdentity } from '../../../storage/versions/dot-generator.ts'
import {
  decodeForeignObject,
  decodeObject,
  encodeObject,
  isLargeValue,
  isPlainObject
} from '../../../storage/versions/object-codec.ts'
import {
  hashContent,
  hashObject,
  type Version,
  type Versions
} from '../../../storage/versions/version.ts'
import {
  decodeVector,
  encodeVector,
  makeActor,
  type VersionVector
} from '../../../storage/versions/version-vector.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { actors, identities, objects, vectors } from '../encodable.ts'
import { mutate, mutations } from '../mutated-bytes.ts'

const rowKey = makeObjectKey(Buffer.alloc(8, 1), Buffer.from('b'), Buffer.from('k')).row

function vectorBytes(vector: VersionVector): Buffer {
  const writer = new ByteWriter()
  encodeVector(writer, vector)
  return writer.finish()
}

function vectorOf(bytes: Buffer): VersionVector {
  const reader = new ByteReader(bytes)
  const vector = decodeVector(reader)
  reader.finish()
  return vector
}

function rowOf(versions: Versions, localActor: string | null): Row {
  const objectBytes = encodeObject(versions, 'row')
  return { versions, localActor, objectHash: hashObject(versions), objectBytes }
}

/** Corrupt bytes must throw DecodeError or be the canonical encoding of the result. */
function assertCanonical<T>(
  bytes: Buffer,
  decode: (bytes: Buffer) => T,
  encodings: readonly ((value: T) => Uint8Array)[]
): void {
  let value: T
  try {
    value = decode(bytes)
  } catch (thrown) {
    assert.ok(thrown instanceof DecodeError, `${thrown}`)
    return
  }
  const again = encodings.map((encode) => encode(value).toHex())
  assert.ok(again.includes(bytes.toHex()), `${bytes.toHex()}\nis read as\n${again.join('\nor ')}`)
}

describe('round trips', () => {
  test('objects, whole', async () => {
    await fc.assert(
      fc.property(objects, (versions) => {
        const bytes = encodeObject(versions, 'whole')
        assert.deepEqual(plain(decodeForeignObject(bytes)), plain(versions))
        assert.deepEqual(encodeObject(decodeObject(bytes), 'whole'), bytes)
      }),
      lawRuns(300)
    )
  })

  test('objects in row form, without large values', async () => {
    await fc.assert(
      fc.property(objects, (versions) => {
        const bytes = encodeObject(versions, 'row')
        const kept = versions.map((v) => (isLargeValue(v) ? { ...v, value: null } : v))
        assert.deepEqual(plain(decodeObject(bytes)), plain(kept))
        assert.deepEqual(encodeObject(decodeObject(bytes), 'row'), bytes)
      }),
      lawRuns(300)
    )
  })

  test('rows', async () => {
    await fc.assert(
      fc.property(objects, fc.option(actors), (versions, localActor) => {
        const row = rowOf(versions, localActor)
        const decoded = decodeRow(rowKey, encoded(row))
        assert.equal(decoded.localActor, localActor)
        assert.ok(equalBytes(decoded.objectHash, row.objectHash))
        assert.ok(equalBytes(decoded.objectBytes, row.objectBytes))
        assert.deepEqual(plain(decoded.versions), plain(decodeObject(row.objectBytes)))
      }),
      lawRuns(200)
    )
  })

  test('plain objects, which have the same bytes in both forms', async () => {
    await fc.assert(
      fc.property(objects, (versions) => {
        const bytes = encodeObject(versions, 'row')
        const [only] = versions
        const isPlain = versions.length === 1 && only?.tombstone === false && only.expiresAtMs === 0
        assert.equal(isPlainObject(bytes), isPlain && !versions.some(isLargeValue))
        if (isPlainObject(bytes)) assert.deepEqual(encodeObject(versions, 'whole'), bytes)
      }),
      lawRuns(300)
    )
  })

  test('vectors with entries in any order', async () => {
    await fc.assert(
      fc.property(vectors, (vector) => {
        const backwards = new Map([...vector].reverse())
        assert.deepEqual(vectorBytes(vector), vectorBytes(backwards))
        assert.deepEqual(vectorOf(vectorBytes(vector)), vector)
      }),
      lawRuns(300)
    )
  })

  test('identities', async () => {
    await fc.assert(
      fc.property(identities, (identity) => {
        assert.deepEqual(decodeIdentity(encodeIdentity(identity)), identity)
      }),
      lawRuns(300)
    )
  })

  test('keys of objects, and they sort by ring position, then by bucket length', async () => {
    const parts = fc.tuple(
      fc.uint8Array({ minLength: 8, maxLength: 8 }),
      fc.uint8Array({ maxLength: 300 }),
      fc.uint8Array({ maxLength: 300 })
    )
    await fc.assert(
      fc.property(parts, parts, ([ringPosition, bucket, key], [otherPosition]) => {
        const made = makeObjectKey(ringPosition, bucket, key)
        const parsed = parseObjectKey(Buffer.from(made.row))
        assert.deepEqual([...parsed.ringPosition], [...ringPosition])
        assert.deepEqual([...parsed.bucket], [...bucket])
        assert.deepEqual([...parsed.key], [...key])
        assert.equal(parsed.id, made.id)
        const order = Buffer.compare(ringPosition, otherPosition)
        const other = makeObjectKey(otherPosition, Buffer.alloc(0), Buffer.alloc(0))
        if (order !== 0) assert.equal(Buffer.compare(made.row, other.row), order)
      }),
      lawRuns(300)
    )
  })
})

describe('corrupt bytes', () => {
  test('of a row are always noticed', async () => {
    await fc.assert(
      fc.property(objects, fc.option(actors), mutations, (versions, localActor, spoil) => {
        const bytes = encoded(rowOf(versions, localActor))
        const corrupt = mutate(bytes, spoil)
        if (equalBytes(corrupt, bytes)) return
        assert.throws(() => decodeRow(rowKey, corrupt), DecodeError)
      }),
      lawRuns(1500)
    )
  })

  test('of a sealed row are always noticed, and so is another key', async () => {
    const key = metaRowKey('name')
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), mutations, (content, spoil) => {
        const bytes = encodeSealed(key, content)
        assert.deepEqual([...decodeSealed(key, bytes)], [...content])
        assert.throws(() => decodeSealed(metaRowKey('nama'), bytes), DecodeError)
        const corrupt = mutate(bytes, spoil)
        if (!equalBytes(corrupt, bytes))
          assert.throws(() => decodeSealed(key, corrupt), DecodeError)
      }),
      lawRuns(500)
    )
  })

  test('of an object are refused or canonical', async () => {
    await fc.assert(
      fc.property(objects, fc.constantFrom('whole', 'row'), mutations, (versions, form, spoil) => {
        const corrupt = mutate(encodeObject(versions, form), spoil)
        assertCanonical(corrupt, decodeObject, [
          (value) => encodeObject(value.map(withoutMissingValue), 'whole'),
          (value) => encodeObject(value, 'row')
        ])
      }),
      lawRuns(3000)
    )
  })

  test("of a peer's object are refused unless they change only a causal context", async () => {
    await fc.assert(
      fc.property(objects, mutations, (versions, spoil) => {
        const bytes = encodeObject(versions, 'whole')
        const corrupt = mutate(bytes, spoil)
        const known = new Map(versions.map((v) => [v.contentHash.toHex(), v]))
        let decoded: Versions = []
        try {
          decoded = decodeForeignObject(corrupt)
        } catch (thrown) {
          assert.ok(thrown instanceof DecodeError, `${thrown}`)
        }
        for (const version of decoded) {
          const original = known.get(version.contentHash.toHex())
          assert.ok(original !== undefined, 'a version that was never written')
          assert.deepEqual(
            plain([{ ...version, causalContext: original.causalContext }]),
            plain([original])
          )
        }
      }),
      lawRuns(2000)
    )
  })

  test('of a vector are refused or canonical', async () => {
    await fc.assert(
      fc.property(vectors, mutations, (vector, spoil) => {
        assertCanonical(mutate(vectorBytes(vector), spoil), vectorOf, [vectorBytes])
      }),
      lawRuns(2000)
    )
  })

  test('of an identity are refused or canonical', async () => {
    await fc.assert(
      fc.property(identities, mutations, (identity, spoil) => {
        assertCanonical(mutate(encodeIdentity(identity), spoil), decodeIdentity, [encodeIdentity])
      }),
      lawRuns(2000)
    )
  })

  test('that are random are refused by every decoder with a DecodeError', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 120 }), (random) => {
        const bytes = Buffer.concat([Buffer.of(1), random])
        const decoders = [decodeObject, decodeForeignObject, decodeIdentity, vectorOf]
        for (const decode of [...decoders, parseObjectKey]) {
          try {
            decode(bytes)
          } catch (thrown) {
            assert.ok(thrown instanceof DecodeError, `${thrown}`)
          }
        }
      }),
      lawRuns(2000)
    )
  })
})

test('a vector that is out of order, names an actor twice or ends before it begins is refused', () => {
  const [a, b] = [makeActor('incarnat', 1), makeActor('incarnat', 2)]
  const encode = (...entries: readonly (readonly [string, number])[]): Buffer => {
    const writer = new ByteWriter().varint(entries.length)
    for (const [actor, counter] of entries) writer.latin1(actor).varint(counter)
    return writer.finish()
  }
  assert.equal(vectorOf(encode([a, 1], [b, 2])).size, 2)
  const refused = [encode([b, 2], [a, 1]), encode([a, 1], [a, 2]), encode([a, 0]), encode([b, 1])]
  for (const entries of refused)
    assert.throws(() => vectorOf(entries), DecodeError, entries.toHex())
})

test('an object whose versions are out of order or come twice is refused', async () => {
  const samples = await fc.sample(objects, { numRuns: 50, seed: 1 })
  const versions = samples.find((candidates) => candidates.length > 1)
  assert.ok(versions !== undefined)
  const [first] = versions
  assert.ok(first !== undefined)
  for (const forged of [[...versions].reverse(), [first, first]]) {
    assert.throws(() => decodeForeignObject(encodeObject(forged, 'whole')), DecodeError)
  }
})

test('an impossible counter is refused', () => {
  const actor = makeActor('incarnat', 1)
  const vector = vectorBytes(new Map([[actor, 2 ** 48]]))
  assert.throws(() => vectorOf(vector), DecodeError)

  const dot = { actor, counter: 2 ** 48 }
  const content = { tombstone: true, contentType: '', meta: [], timeMs: 1, expiresAtMs: 0 }
  const payload = { ...content, size: 0, value: null }
  const contentHash = hashContent(dot, payload)
  const forged: Version = { ...payload, dot, causalContext: new Map(), contentHash }
  assert.throws(() => decodeForeignObject(encodeObject([forged], 'whole')), DecodeError)
})

test('the checksum of a row covers its key: a row under another key is refused', () => {
  const bytes = encoded(rowOf([], null))
  const other = makeObjectKey(Buffer.alloc(8, 1), Buffer.from('b'), Buffer.from('l')).row
  assert.throws(() => decodeRow(other, bytes), DecodeError)
})

/** Normalises byte arrays for deep comparison. */
function plain(versions: Versions): unknown[] {
  return versions.map(({ value, contentHash, ...rest }) => ({
    ...rest,
    value: value === null ? null : value.toHex(),
    contentHash: contentHash.toHex()
  }))
}

// Corrupt flags may omit any value, and such an object has no whole form.
function withoutMissingValue(version: Version): Version {
  return version.value === null && !version.tombstone
    ? { ...version, value: Buffer.alloc(0) }
    : version
}

function encoded(row: ReturnType<typeof rowOf>) {
  return encodeRow(rowKey, row, row.objectHash)
}
