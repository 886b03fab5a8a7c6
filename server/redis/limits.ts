import type { Config } from '../config/schema.ts'

/** The most words in one command. In a script, each argument takes about 500 bytes of memory. */
export const redisWordsMax = 50_000

/** The most keys that one command or transaction may name, including repetitions. */
export const redisKeysMax = 10_000

/** Room for a key, a script or options, however small `limits.maxValueBytes` is. */
const otherBytes = 128 * 1024
/** The reply with a collection of short members is several times as long as its stored value. */
const replyBytesPerValueByte = 4

/** The limits of Redis clients that follow from the node's settings. */
export interface RedisLimits {
  readonly keyBytesMax: number
  readonly valueBytesMax: number
  readonly wordBytesMax: number
  /** The memory of one command or transaction, as `bytesOfWords` counts it. */
  readonly commandBytesMax: number
  readonly replyBytesMax: number
  readonly connectionsMax: number
  /** How long a command may wait for memory. */
  readonly memoryWaitMs: number
}

/** `memoryBytes` is the memory that the requests of all clients may hold together. */
export function redisLimitsOf(
  { limits, http }: Config,
  memoryBytes: number,
  connectionsMax: number
): RedisLimits {
  const wordBytesMax = Math.max(limits.maxValueBytes, otherBytes)
  const commandBytesMax = Math.max(wordBytesMax + otherBytes, memoryBytes)
  return {
    keyBytesMax: limits.maxKeyBytes,
    valueBytesMax: limits.maxValueBytes,
    wordBytesMax,
    commandBytesMax,
    replyBytesMax: Math.max(commandBytesMax + otherBytes, replyBytesPerValueByte * wordBytesMax),
    connectionsMax,
    memoryWaitMs: http.requestTimeoutMs / 2
  }
}
