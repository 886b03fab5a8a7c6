import { assert } from './assert.ts'

/** Limits of the formats and the protocol. Configurable limits are in server/config. */

export const kibi = 1024
export const mebi = 1024 * kibi
export const gibi = 1024 * mebi

/** The largest value that is stored in the row of its key. A larger one is a "large value" and has a row of its own. */
export const inlineValueBytesMax = 4 * kibi

/** A larger row does not travel with a listing, and a job that looks at many rows keeps no part of it in memory. */
export const smallRowBytesMax = 16 * kibi

/** Hard ceiling for `limits.maxValueBytes`. */
export const valueBytesCeiling = 64 * mebi

/** The largest JSON body of a request: the largest value in base64, plus 1 MiB. */
export function jsonBodyBytesMax(maxValueBytes: number): number {
  return Math.ceil((maxValueBytes * 4) / 3) + mebi
}

/** Hard ceiling for `limits.maxKeyBytes`, for keys and for bucket names. */
export const keyBytesCeiling = 16 * kibi

/** Hard ceiling for `limits.maxSiblings`. */
export const siblingsCeiling = 1024

/** The largest message on the small channel. A larger one goes over the bulk channel. */
export const smallMessageBytesMax = 64 * kibi

/** The most bytes that a node handles as one batch of rows, or accepts from a peer without a reservation. */
export const batchBytesMax = 256 * kibi

/**
 * The largest messages between peers, before compression. Two bytes can decode to an object of hundreds of bytes, so these
 * limits are low. Large values are no part of a message: they follow it in chunks.
 */
export const messageBytesMax = {
  handshake: 16 * kibi,
  batch: 256 * kibi,
  call: mebi
} as const

/** The most requests or responses in one batch. */
export const batchEntriesMax = 256

/** How long a request may wait to be batched. Anti-entropy treats an older difference as a lost write. */
export const lingerMsMax = 1000

/** The most bytes in the chunks that follow one message. */
export const chunkedBytesMax = 256 * mebi

/** The most unanswered requests on one link. The link refuses further ones as `overloaded`. */
export const linkRequestsInFlightMax = 4096

/** The most rows that an iterator reads before it is closed. */
export const sliceRowsMax = 256
/** The limits of the heap of the thread that scans the database. */
export const scanThreadHeapMib = { young: 6, old: 26 } as const

/** The most bytes that the siblings of one key may have together. */
export const objectBytesMax = 64 * mebi

/** A key always has room for this many values of the maximum size. */
export const largestValuesPerObject = 3

/** The shape of a Merkle tree: 16 x 16 x 4 leaves, three steps from the root. */
export const leavesPerPartition = 1024
export const treeFanOut = 16
export const leavesPerNode = 4

/** The most members of a cluster. Those that have left or were removed do not count. */
export const membersMax = 1024

/** The most replicas of a key, in total or in one region. */
export const replicasMax = 16

/** The most membership changes that may be unfinished at once. */
export const layoutsMax = 128

/** The most buckets that have properties of their own. */
export const bucketsMax = 16_384

/** The most bucket records. A bucket that was ever dropped or had properties keeps its record. */
export const bucketRecordsMax = 250_000

/** The most access tokens, including revoked and expired ones. */
export const tokensMax = 16_384

/**
 * Limits for decoding cluster metadata. Partitioned nodes may each fill it, and the merged result must still be
 * readable.
 */
export const metadataMembersMax = 16 * membersMax
export const metadataBucketsMax = 2 * bucketRecordsMax
export const metadataTokensMax = 4 * tokensMax

/** The highest rate that a token can be given. */
export const requestsPerSecondMax = 1_000_000_000

/** The most bytes in the status line and headers of a response. Common proxies answer 502 above this size. */
export const answerHeadBytesMax = 4 * kibi

export const contentTypeBytesMax = 256
export const metaEntriesMax = 32

/** The most bytes in the `X-Meta-*` headers of a value, including names, separators and line ends. */
export const metaBytesMax = 2 * kibi

/** The most bytes that those headers take in a row, where a non-ASCII byte is stored as two. */
export const storedMetaBytesMax = 2 * metaBytesMax

/** The most operations in one batch request. */
export const batchOperationsMax = 1000

/** The most members of a hash, a set or a sorted set. Every write encodes the whole collection. */
export const collectionMembersMax = 50_000

/** The most keys in one page of a listing. */
export const listLimitMax = 10_000
/** A page with values ends before the key whose values would take it beyond this size. Its first key may be larger. */
export const pageValueBytesMax = 8 * mebi

/** The most operations in one patch of a document. */
export const patchOperationsMax = 1000

/** The most levels of a path in a document, and of a value in it. */
export const documentDepthMax = 32

/** The most bytes of a document's state, unless `limits.maxValueBytes` is lower. Every patch decodes the whole state. */
export const documentBytesMax = 1024 * kibi

/**
 * The fields of a document at all levels. A field may take four bytes in a state, and takes a hundred times that in memory.
 * An import that replaces a document has five copies of its fields in the heap.
 */
export const documentFieldsMax = 20_000

/** The most bytes that a document adds to a `Causal-Context`. It has no `X-Meta-*` headers, and uses their room. */
export const observedBytesMax = (metaBytesMax * 3) / 4 - 16

/** The most entries of a version vector. A longer one is damaged or forged. */
export const vectorEntriesMax = 65536

/** The most entries of a context that is sent to a client. Of a longer context, the client receives only the heads. */
export const contextEntriesMax = 36

/** The length of a `Causal-Context` with that many entries. */
export const contextCharactersMax = 1072

/** The most bytes in all other response headers, given a node id and a request id of 64 characters each. */
const otherAnswerBytesMax = 700

/** How long after its first attempt a command on a consistent key can be repeated. */
export const receiptWindowMs = 60_000

/** The most keys of one atomic write, and the most bytes of its values together if it comes over HTTP. */
export const atomicKeysMax = 16
export const atomicValueBytesMax = 256 * kibi

/** The most bytes of an intent: a value with its metadata, the names of all keys, and their tokens. */
export const intentBytesMax =
  valueBytesCeiling + storedMetaBytesMax + (atomicKeysMax + 1) * keyBytesCeiling

/** The most bytes that the receipts of one key may have together. */
export const receiptsBytesMax = 16 * kibi

/** The most by which two nodes disagree on the cluster's time. The id of a command may be as far ahead of it. */
export const clockSkewMsMax = 250

/** The slowest transfer rate that timeouts allow for. */
export const peerBytesPerMsMin = 64

assert(
  leavesPerPartition === treeFanOut * treeFanOut * leavesPerNode,
  'three tree levels cover all leaves'
)
assert(
  contentTypeBytesMax + metaBytesMax + contextCharactersMax + otherAnswerBytesMax <=
    answerHeadBytesMax,
  'the headers of every answer pass common proxies'
)
assert(inlineValueBytesMax < smallMessageBytesMax, 'inline values travel with the small messages')
assert(smallMessageBytesMax <= batchBytesMax, 'a small message needs no reservation')
assert(
  valueBytesCeiling * largestValuesPerObject < chunkedBytesMax,
  'a request holds the largest values that a key always has room for'
)
assert(objectBytesMax * 3 < chunkedBytesMax, 'a request holds three merged objects')
