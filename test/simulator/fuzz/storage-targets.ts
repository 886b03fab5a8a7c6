import { equalBytes } from '../../../core/bytes.ts'
import {
  makeObjectKey,
  metaRowKey,
  parseObjectKey,
  valueRowKey
} from '../../../storage/rows/keys.ts'
import {
  decodeRow,
  decodeSealed,
  encodeRow,
  encodeSealed
} from '../../../storage/rows/row-codec.ts'
import {
  DotGenerator,
  decodeIdentity,
  encodeIdentity
} from '../../../storage/versions/dot-generator.ts'
import { merge } from '../../../storage/versions/merge.ts'
import {
  decodeForeignObject,
  decodeObject,
  encodeObject
} from '../../../storage/versions/object-codec.ts'
import { RecentDots } from '../../../storage/versions/recent-dots.ts'
import { nextTimestamp } from '../../../storage/versions/timestamp.ts'
import {
  contextOf,
  hashContent,
  hashObject,
  isExpiredRemnant,
  latestTimeOf,
  type Versions
} from '../../../storage/versions/version.ts'
import {
  descends,
  emptyVector,
  formatDot,
  makeActor
} from '../../../storage/versions/version-vector.ts'
import { newRow } from '../../storage/open-store.ts'
import { SeededRandom } from '../world/seeded-random.ts'
import { mutateBytes } from './byte-mutations.ts'
import { attempt, type FuzzTarget, isAmong, mustHold, type Verdict } from './fuzz-target.ts'
import { mutateObject } from './object-mutations.ts'
import { mostlySmall, sampleObjects } from './samples.ts'

const objectKey = makeObjectKey(Buffer.alloc(8, 1), Buffer.from('b'), Buffer.from('k'))
const otherKey = makeObjectKey(Buffer.alloc(8, 1), Buffer.from('b'), Buffer.from('l'))
const checksumBytes = 8

async function rowsOf(seed: string): Promise<readonly Buffer[]> {
  const random = new SeededRandom(seed)
  const rows = (await sampleObjects(seed, 60)).map((versions) => {
    const localActor = random.chance(0.5) ? Buffer.from(random.bytes(14)).toString('latin1') : null
    const objectBytes = encodeObject(versions, 'row')
    const row = { versions, localActor, objectHash: hashObject(versions), objectBytes }
    return encodeRow(objectKey.row, row, row.objectHash)
  })
  return mostlySmall(rows)
}

/** Stored rows. Only unchanged rows may pass the checksum. */
export async function rowTarget(seed: string): Promise<FuzzTarget> {
  const corpus = await rowsOf(seed)
  const isWritten = isAmong(corpus)
  const run = (input: Buffer): Verdict => {
    const row = attempt(() => decodeRow(objectKey.row, input), 'decode error')
    mustHold(row.ok === isWritten(input), 'a row is read where it was written so, and only there')
    const moved = attempt(() => decodeRow(otherKey.row, input), 'decode error')
    mustHold(!moved.ok, 'a row is not read under another key')
    if (!row.ok) return 'refused'
    mustHold(
      equalBytes(encodeRow(objectKey.row, row.value, row.value.objectHash), input),
      'a row has one encoding'
    )
    return 'accepted'
  }
  return { name: 'row', corpus, donors: corpus, mutate: mutateBytes, run }
}

/** Decodes the versions too, which `decodeRow` may put off. */
function decodeWholly(bytes: Buffer) {
  const { versions, localActor, hasExpired, objectHash, objectBytes } = decodeRow(
    objectKey.row,
    bytes
  )
  return { versions, localActor, hasExpired, objectHash, objectBytes }
}

/** Row contents with a valid checksum, as a buggy writer or a later release could store them. */
export async function rowContentTarget(seed: string): Promise<FuzzTarget> {
  const corpus = (await rowsOf(seed)).map((row) => row.subarray(checksumBytes))
  const run = (input: Buffer): Verdict => {
    const sealed = encodeSealed(objectKey.row, input)
    mustHold(equalBytes(decodeSealed(objectKey.row, sealed), input), 'sealed rows come back')
    const row = attempt(() => decodeWholly(sealed), 'decode error')
    if (!row.ok) return 'refused'
    mustHold(
      equalBytes(encodeRow(objectKey.row, row.value, row.value.objectHash), sealed),
      'a row has one encoding'
    )
    return 'accepted'
  }
  return { name: 'row-content', corpus, donors: corpus, mutate: mutateBytes, run }
}

/** Objects as peers send them and rows hold them. */
export async function objectTarget(seed: string): Promise<FuzzTarget> {
  const objects = await sampleObjects(seed, 60)
  const corpus = mostlySmall(
    objects.flatMap((versions) => [encodeObject(versions, 'whole'), encodeObject(versions, 'row')])
  )
  const run = (input: Buffer): Verdict => {
    const object = attempt(() => decodeObject(input), 'decode error')
    const foreign = attempt(() => decodeForeignObject(input), 'decode error')
    mustHold(object.ok || !foreign.ok, 'what no row may hold is not taken from a peer either')
    if (!object.ok) return 'refused'
    const versions = object.value
    const isWhole = versions.every(({ tombstone, value }) => tombstone || value !== null)
    const again = encodeObject(versions, isWhole ? 'whole' : 'row')
    mustHold(equalBytes(again, input), 'an object has one encoding')
    if (foreign.ok) {
      mustHold(isWhole, 'an object of a peer has all its values')
      for (const version of versions.filter((one) => !isExpiredRemnant(one))) {
        const hash = hashContent(version.dot, version)
        mustHold(equalBytes(hash, version.contentHash), 'content hashes of a peer are checked')
      }
    }
    checkUse(versions)
    if (isWhole) checkForged(versions)
    return 'accepted'
  }
  return { name: 'object', corpus, donors: corpus, mutate: mutateObject, run }
}

/** Accepted versions must not make a later operation fail. */
function checkUse(versions: Versions): void {
  const dots = versions.map(({ dot }) => formatDot(dot))
  for (const { dot, timeMs, expiresAtMs } of versions) {
    valueRowKey(objectKey, dot)
    mustHold(!Number.isNaN(new Date(timeMs).getTime()), 'the time of a version is a date')
    mustHold(!Number.isNaN(new Date(expiresAtMs).getTime()), 'the expiry of a version is a date')
  }
  const latestMs = latestTimeOf(versions)
  mustHold(nextTimestamp(0, latestMs) > latestMs, 'there is a time after every other')
  mustHold(descends(contextOf(versions), emptyVector), 'a context descends from nothing')
  mustHold(new Set(dots).size === dots.length, 'an object has one version a dot')
  const merged = merge(versions, versions, 'siblings')
  mustHold(
    equalBytes(hashObject(merged), hashObject(merge(merged, versions, 'siblings'))),
    'merging is idempotent'
  )
}

/** Versions with recomputed hashes, as a hostile peer could send them, must survive a round trip. */
function checkForged(versions: Versions): void {
  const forged = versions.map((version) => {
    return { ...version, contentHash: hashContent(version.dot, version) }
  })
  const bytes = encodeObject(forged, 'whole')
  const again = encodeObject(decodeForeignObject(bytes), 'whole')
  mustHold(equalBytes(again, bytes), 'an object with hashes that fit is taken as it is')
}

/** The stored identity of a node. */
export function identityTarget(seed: string): FuzzTarget {
  const random = new SeededRandom(seed)
  const corpus = Array.from({ length: 40 }, (_, index) => {
    const dotGenerator = new DotGenerator(random, null)
    for (let renewals = index % 7; renewals > 0; renewals--) {
      dotGenerator.generateDot(objectKey, newRow)
      dotGenerator.renew()
    }
    return encodeIdentity(dotGenerator.recordIdentity(index % 2 === 0 ? 'stopped' : 'running'))
  })
  const run = (input: Buffer): Verdict => {
    const identity = attempt(() => decodeIdentity(input), 'decode error')
    if (!identity.ok) return 'refused'
    mustHold(equalBytes(encodeIdentity(identity.value), input), 'an identity has one encoding')
    const dotGenerator = new DotGenerator(random, identity.value, new RecentDots(1))
    const { dot } = dotGenerator.generateDot(objectKey, newRow)
    mustHold(valueRowKey(objectKey, dot).length > 0, 'a decoded identity can generate dots')
    return 'accepted'
  }
  return { name: 'identity', corpus, donors: corpus, mutate: mutateBytes, run }
}

/** Row keys, as a scan reads them. */
export function objectKeyTarget(seed: string): FuzzTarget {
  const random = new SeededRandom(seed)
  const names = [0, 1, 2, 20, 255, 256, 300]
  const keys = names.flatMap((length) =>
    names.map((other) => makeObjectKey(random.bytes(8), random.bytes(length), random.bytes(other)))
  )
  const corpus = keys.map(({ row }) => row)
  const dot = { actor: makeActor('incarnat', 1), counter: 1 }
  const donors = [metaRowKey('identity'), ...keys.map((key) => valueRowKey(key, dot))]
  const run = (input: Buffer): Verdict => {
    const parsed = attempt(() => parseObjectKey(input), 'decode error')
    if (!parsed.ok) return 'refused'
    const { ringPosition, bucket, key } = parsed.value
    mustHold(
      equalBytes(makeObjectKey(ringPosition, bucket, key).row, input),
      'the key of a row has one encoding'
    )
    return 'accepted'
  }
  return { name: 'object-key', corpus, donors, mutate: mutateBytes, run }
}
