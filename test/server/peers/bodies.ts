import * as fc from 'fast-check'
import { type ErrorCode, errorCodes } from '../../../core/errors.ts'
import { methods, type Request, type Response } from '../../../server/peers/requests.ts'
import { anyText } from '../../core/any-text.ts'

const bytes = fc.oneof(
  fc.constant(new Uint8Array()),
  fc.uint8Array({ maxLength: 40 }),
  fc.integer({ min: 120, max: 20_000 }).map((length) => new Uint8Array(length).fill(length))
)
const text = fc.oneof(
  fc.constant(''),
  anyText,
  fc.string({ unit: 'grapheme', minLength: 100, maxLength: 200 })
)
const uint64 = fc.oneof(
  fc.constantFrom(0, 1, 127, 128, 2 ** 31, 2 ** 32, Number.MAX_SAFE_INTEGER),
  fc.maxSafeNat()
)
const uint32 = fc.oneof(fc.constantFrom(0, 1, 127, 128, 2 ** 31, 2 ** 32 - 1), fc.nat())
const milliseconds = fc.double({ min: 0, max: 1e15, noNaN: true })
const bool = fc.boolean()

// Deep equality compares prototypes.
const plain = { noNullPrototype: true } as const
const meta = fc.array(fc.tuple(text, text), { maxLength: 4 })
const kind = <Kind extends string>(name: Kind) => fc.constant(name)

const failureCodes = fc.constantFrom<ErrorCode | 'epoch'>('epoch', ...errorCodes)

/** The bodies of reads and writes. */
const dataBodies: fc.Arbitrary<Request | Response> = fc.oneof(
  fc.record(
    {
      kind: kind('propose'),
      bucket: bytes,
      key: bytes,
      function: text,
      notAfterMs: milliseconds,
      hops: uint32,
      id: bytes,
      fingerprint: uint32,
      isFirstAttempt: bool,
      isDetour: bool,
      arriveByMs: milliseconds,
      object: bytes
    },
    plain
  ),
  fc.record(
    {
      kind: kind('proposed'),
      proposer: text,
      revision: fc.bigInt(0n, 2n ** 63n),
      expiresAtMs: milliseconds,
      hasReceipt: bool,
      waitedFor: text,
      waitedMs: milliseconds,
      answered: uint32,
      asked: uint32,
      object: bytes
    },
    plain
  ),
  fc.record(
    {
      kind: kind('readAccepted'),
      bucket: bytes,
      key: bytes,
      ballot: uint32,
      starts: bytes,
      objectHash: bytes
    },
    plain
  ),
  fc.record(
    {
      kind: kind('confirm'),
      bucket: bytes,
      partitions: fc.array(uint32),
      ballots: fc.array(uint32),
      starts: bytes
    },
    plain
  ),
  fc.record(
    {
      kind: kind('accept'),
      bucket: bytes,
      key: bytes,
      starts: bytes,
      object: bytes,
      wasLocked: bool,
      addsNoValue: bool
    },
    plain
  ),
  fc.record(
    {
      kind: kind('vote'),
      granted: bool,
      refused: bool,
      promise: uint32,
      timeMs: milliseconds,
      starts: bytes,
      same: bool,
      object: bytes
    },
    plain
  ),
  fc.record(
    {
      kind: kind('read'),
      bucket: bytes,
      key: bytes,
      objectHash: bytes,
      fallback: bool,
      reservedBytes: uint32,
      waitMs: uint32
    },
    plain
  ),
  fc.record(
    {
      kind: kind('readReply'),
      mayLackWrites: bool,
      same: bool,
      object: bytes,
      withheldBytes: uint32,
      damaged: bool,
      watermark: bytes
    },
    plain
  ),
  fc.record(
    {
      kind: kind('replicate'),
      bucket: bytes,
      key: bytes,
      object: bytes,
      isHint: bool,
      sender: text
    },
    plain
  ),
  fc.record(
    {
      kind: kind('relay'),
      bucket: bytes,
      key: bytes,
      object: bytes,
      isHint: bool,
      receivers: fc.array(fc.record({ node: text, hintFor: text }, plain), { maxLength: 4 }),
      timeoutMs: uint32,
      awaited: bool,
      lingerMs: uint32
    },
    plain
  ),
  fc.record({ kind: kind('relayed'), stored: uint32 }, plain),
  fc.record(
    { kind: kind('storeHint'), bucket: bytes, key: bytes, object: bytes, target: text },
    plain
  ),
  fc.record({ kind: kind('acknowledged'), quarantined: bytes }, plain),
  fc.record(
    {
      kind: fc.constantFrom('stamp' as const, 'coordinate' as const),
      bucket: bytes,
      key: bytes,
      tombstone: bool,
      value: bytes,
      contentType: text,
      meta,
      ttlMs: uint64,
      context: bytes,
      coversAllHeld: bool,
      writeQuorum: text,
      timeoutMs: uint32,
      returnObject: bool,
      strict: bool,
      asFallback: bool,
      localRegion: text,
      notAfterMs: uint64,
      stamp: bytes,
      patch: bytes,
      headsOnly: bool,
      expiresAtMs: uint64,
      siblings: fc.array(
        fc.record({ value: bytes, contentType: text, meta, expiresAtMs: uint64 }, plain),
        { maxLength: 2 }
      )
    },
    plain
  ),
  fc.record(
    {
      kind: kind('coordinated'),
      context: bytes,
      contentHash: bytes,
      answered: uint32,
      asked: uint32,
      object: bytes,
      hinted: uint32,
      isMinority: bool,
      headsOnly: bool,
      expiresAtMs: uint64
    },
    plain
  ),
  fc.record({ kind: kind('stamped'), stamp: bytes, context: bytes, headsOnly: bool }, plain),
  fc.record(
    {
      kind: kind('coordinateRead'),
      bucket: bytes,
      key: bytes,
      readQuorum: text,
      sloppy: bool,
      timeoutMs: uint32
    },
    plain
  ),
  fc.record(
    {
      kind: kind('readCoordinated'),
      object: bytes,
      answered: uint32,
      asked: uint32,
      hinted: uint32,
      isSloppy: bool
    },
    plain
  ),
  fc.record({ kind: kind('failure'), code: failureCodes, message: text, details: text }, plain)
)

const heartbeat = {
  tableDigest: bytes,
  acceptsWrites: bool,
  behind: bool,
  repairing: bool,
  lacking: fc.array(text, { maxLength: 3 }),
  hints: fc.array(
    fc.record(
      { target: text, count: uint32, places: bytes, bytesInFlight: uint32, isFull: fc.boolean() },
      plain
    ),
    {
      maxLength: 5
    }
  ),
  stopping: bool,
  speed: fc.record(
    {
      syncMs: uint32,
      readMs: uint32,
      linkMs: uint32,
      pausesMs: uint32,
      symptom: text,
      suspicion: text,
      starting: bool,
      warming: bool,
      hangs: bool,
      symptomMs: uint32
    },
    plain
  ),
  fullDisk: fc.option(
    fc.record({ freeBytes: uint64, minFreeBytes: uint64, acceptsDeletes: bool }, plain)
  )
}

const tokenName = fc.stringMatching(/^[a-z]{1,8}$/)
const timeMs = fc.nat({ max: 2 ** 31 })
export const tokenRecords = fc.record(
  {
    id: fc.stringMatching(/^[0-9a-f]{16}$/),
    name: tokenName,
    role: fc.constantFrom('read', 'write', 'admin'),
    buckets: fc.array(fc.string({ minLength: 1 }), { minLength: 1, maxLength: 3 }),
    hash: fc.uint8Array({ minLength: 32, maxLength: 32 }),
    createdBy: tokenName,
    createdAtMs: timeMs,
    expiresAtMs: timeMs,
    revokedAtMs: fc.oneof(fc.constant(0), timeMs)
  },
  plain
)
const tablePage = {
  clusterId: text,
  records: fc.array(fc.record({ kind: text, key: text, value: bytes }, plain), { maxLength: 3 })
}

/** The other bodies. */
const controlBodies: fc.Arbitrary<Request | Response> = fc.oneof(
  fc.record({ kind: kind('ping'), ...heartbeat, alert: bool, silent: fc.array(text) }, plain),
  fc.record(
    {
      kind: kind('pong'),
      ...heartbeat,
      wallMs: fc.double({ min: 0, max: 1e15 }),
      agreedMs: fc.double({ min: 0, max: 1e15 }),
      clockMs: fc.double({ min: 0, max: 1e15 })
    },
    plain
  ),
  fc.record({ kind: kind('inspect'), bucket: bytes, key: bytes }, plain),
  fc.record({ kind: kind('inspected'), state: text, object: bytes }, plain),
  fc.record(
    {
      kind: fc.oneof(kind('listKeys'), kind('digestKeys')),
      bucket: bytes,
      start: bytes,
      end: bytes,
      reverse: bool,
      limit: uint32,
      nowMs: fc.double({ min: 0, max: 1e15 }),
      hintsFor: fc.array(text, { maxLength: 3 }),
      withDead: bool,
      senders: fc.array(text, { maxLength: 3 }),
      objectBytes: uint32,
      withDetails: fc.boolean(),
      workMs: uint32
    },
    plain
  ),
  fc.record(
    {
      kind: kind('keysListed'),
      keys: fc.array(
        fc.record(
          {
            key: bytes,
            objectHash: bytes,
            live: bool,
            valueBytes: uint32,
            headers: bytes,
            object: bytes
          },
          plain
        ),
        {
          maxLength: 5
        }
      ),
      last: bytes,
      served: bytes,
      servesAll: bool,
      digest: bytes
    },
    plain
  ),
  fc.record(
    { kind: kind('peerCheck'), bucket: bytes, key: bytes, dots: bytes, ballot: fc.nat() },
    plain
  ),
  fc.record({ kind: kind('peerCheckReply'), votes: bytes, watermark: bytes }, plain),
  fc.record(
    {
      kind: kind('report'),
      live: bytes,
      settledName: bytes,
      settled: bytes,
      watermarks: bytes,
      wanted: bytes,
      about: bytes,
      archives: fc.array(bytes, { maxLength: 2 }),
      wantedArchives: bytes
    },
    plain
  ),
  fc.record(
    {
      kind: kind('reported'),
      live: bytes,
      settledName: bytes,
      settled: bytes,
      watermarks: bytes,
      content: bytes,
      hinted: bytes,
      archives: fc.array(bytes, { maxLength: 2 }),
      wantedArchives: bytes
    },
    plain
  ),
  fc.record({ kind: kind('init'), nodes: fc.array(text), byOperator: fc.boolean() }, plain),
  fc.record({ kind: kind('askProgress'), wantsSizes: fc.boolean() }, plain),
  fc.record({ kind: kind('compareLeaves'), partition: uint32, digests: bytes }, plain),
  fc.record(
    {
      kind: kind('compareRows'),
      rows: fc.array(fc.record({ bucket: bytes, key: bytes, dots: bytes, rank: fc.nat() }, plain))
    },
    plain
  ),
  fc.record({ kind: kind('sumLeaves'), partition: uint32, lockMark: text }, plain),
  fc.record(
    {
      kind: kind('leavesSummed'),
      sums: bytes,
      lockMark: text,
      knowsLocks: fc.boolean(),
      lockedBuckets: fc.array(text)
    },
    plain
  ),
  fc.record({ kind: kind('readLeaves'), partition: uint32, leaves: fc.array(uint32) }, plain),
  fc.record(
    {
      kind: kind('leavesRead'),
      frame: bytes,
      sums: bytes,
      damaged: fc.array(uint32),
      locked: fc.array(uint32)
    },
    plain
  ),
  fc.record({ kind: kind('listHints'), partition: uint32, target: text, from: bytes }, plain),
  fc.record(
    { kind: kind('hintsListed'), keys: fc.array(bytes, { maxLength: 4 }), next: bytes },
    plain
  ),
  fc.record(
    {
      kind: kind('subscribe'),
      feed: uint32,
      run: fc.nat(),
      isFirst: bool,
      add: fc.array(bytes, { maxLength: 4 }),
      remove: fc.array(bytes, { maxLength: 4 }),
      wantsCheckpoint: bool
    },
    plain
  ),
  fc.record(
    {
      kind: kind('subscribed'),
      isKnown: bool,
      epoch: text,
      watermark: bytes,
      expiredBeforeMs: uint32
    },
    plain
  ),
  fc.record({ kind: kind('notify'), paths: fc.array(bytes, { maxLength: 4 }) }, plain),
  fc.record({ kind: kind('askAttempt'), attempt: bytes }, plain),
  fc.record({ kind: kind('attemptState'), isOpen: bool, isLocking: bool }, plain),
  fc.record(
    {
      kind: kind('transact'),
      ...{
        bucket: bytes,
        notAfterMs: milliseconds,
        arriveByMs: milliseconds,
        id: bytes,
        fingerprint: uint32,
        isFirstAttempt: bool
      },
      parts: fc.array(
        fc.record(
          {
            ...{ key: bytes, ifMatch: text, ifNoneMatch: text, isPut: bool, isDelete: bool },
            ...{ value: bytes, contentType: text, ttlMs: milliseconds },
            ...{ keepsExpiry: bool, clearsMeta: bool }
          },
          plain
        ),
        { maxLength: 3 }
      )
    },
    plain
  ),
  fc.record(
    { kind: kind('transacted'), isCommitted: bool, isUnmet: bool, place: uint32, hasReceipt: bool },
    plain
  ),
  fc.record({ kind: kind('askSchedule') }, plain),
  fc.record(
    {
      kind: kind('restoreSlice'),
      ...{ order: bytes, range: uint32, from: uint32, packs: fc.array(uint32), isRedo: bool },
      ...{ workMs: uint32, untilMs: uint32, bytesPerSecondMax: uint32 }
    },
    plain
  ),
  fc.record(
    {
      kind: kind('sliceRestored'),
      ...{ next: uint32, rows: uint32, bytes: uint32, keys: uint32, expired: uint32 },
      ...{ restored: uint32, skipped: uint32, failed: uint32, pacedBytes: uint32 },
      ...{ problems: fc.array(text), buckets: fc.array(text), packs: fc.array(uint32) },
      ...{ hasBucket: bool, ballot: uint32 }
    },
    plain
  ),
  fc.record({ kind: kind('scheduleState'), hasSchedule: bool, isRunning: bool }, plain),
  fc.record({ kind: kind('rowsCompared'), known: fc.array(fc.boolean()) }, plain),
  fc.record({ kind: kind('leavesCompared'), equal: fc.array(fc.boolean()) }, plain),
  fc.record(
    { kind: kind('gossip'), ...tablePage, wantsPage: bool, groupDigests: bytes, after: text },
    plain
  ),
  fc.record(
    {
      kind: kind('gossiped'),
      ...tablePage,
      next: text,
      digest: bytes,
      isPartial: bool,
      loss: text
    },
    plain
  )
)

export const anyBodies = fc.oneof(dataBodies, controlBodies)

export const anyRequests = anyBodies.filter((body): body is Request => body.kind in methods)

/** Normalizes a value for comparison: bytes become hex, and the library's `$` fields are dropped. */
export function comparable(value: unknown): unknown {
  if (value instanceof Uint8Array) return `bytes ${Buffer.from(value).toString('hex')}`
  if (Array.isArray(value)) return value.map(comparable)
  if (value instanceof Map) return new Map([...value].map(([key, item]) => [key, comparable(item)]))
  if (typeof value !== 'object' || value === null) return value
  const entries = Object.entries(value).filter(([name]) => !name.startsWith('$'))
  return Object.fromEntries(entries.map(([name, item]) => [name, comparable(item)]))
}
