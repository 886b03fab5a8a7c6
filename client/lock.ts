/** A lock with a lease and a fencing token, in one key of a consistent bucket. */
import { AnnealClientError } from './client-error.ts'
import { checkOptions } from './requests.ts'
import type {
  CallOptions,
  DeleteOptions,
  GetResult,
  PutOptions,
  TouchOptions,
  WriteResult
} from './types.ts'
import { toBase64 } from './values.ts'

export interface LockOptions {
  /** The lock ends by itself after this many seconds, unless it is renewed. */
  readonly ttlSeconds: number
  /** How many seconds to wait for a lock that is held. Default: 0. */
  readonly waitSeconds?: number | undefined
  /** Aborts the attempt to take the lock. */
  readonly signal?: AbortSignal | undefined
}

/** Both methods may be called again after any error, and never affect a later holder. */
export interface Lock {
  /** The fencing token. Each holder has a greater one than all earlier holders, and keeps it when it renews. */
  readonly token: bigint
  /** Starts the lease again. Resolves with false if the lock has been lost. */
  renew(): Promise<boolean>
  /** Resolves with false if the lock had already been lost or released. */
  release(): Promise<boolean>
}

interface Keys {
  get(bucket: string, key: string, options?: CallOptions): Promise<GetResult>
  put(bucket: string, key: string, value: string, options: PutOptions): Promise<WriteResult>
  touch(bucket: string, key: string, options: TouchOptions): Promise<WriteResult | null>
  delete(bucket: string, key: string, options: DeleteOptions): Promise<WriteResult>
  waitForChange(
    bucket: string,
    key: string,
    etag: string,
    options: CallOptions & { seconds: number }
  ): Promise<unknown>
}

const waitSecondsMax = 30

/** See `DataClient.lock`. */
export async function takeLock(
  keys: Keys,
  bucket: string,
  key: string,
  options: LockOptions
): Promise<Lock | null> {
  checkOptions(options, 'ttlSeconds', 'waitSeconds', 'signal')
  const { ttlSeconds, waitSeconds = 0, signal } = options
  if (!(ttlSeconds >= 1)) throw AnnealClientError.misused('a lock needs a ttlSeconds of at least 1')
  const deadlineMs = performance.now() + waitSeconds * 1000
  const holder = toBase64(crypto.getRandomValues(new Uint8Array(18)))
  // The ETag is read each time, because a renewal whose answer was lost has changed it.
  const whileHeld = async (write: (ifMatch: string) => Promise<WriteResult | null>) => {
    for (;;) {
      const read = await keys.get(bucket, key)
      if (read.kind !== 'value' || read.text() !== holder) return false
      // A write without a result has found the key changed or gone, and the next read tells which.
      if ((await unlessOvertaken(write(read.etag))) !== null) return true
    }
  }
  for (;;) {
    const read = await keys.get(bucket, key, { signal })
    if (read.kind === 'siblings' || read.revision === undefined) throw notConsistent(bucket)
    if (read.kind === 'value') {
      const seconds = Math.min(Math.ceil((deadlineMs - performance.now()) / 1000), waitSecondsMax)
      if (!(seconds > 0)) return null
      await keys.waitForChange(bucket, key, read.etag, { seconds, signal })
      continue
    }
    const put = { ifNoneMatch: '*', contentType: 'text/plain', ttlSeconds, signal }
    const taken = await unlessOvertaken(keys.put(bucket, key, holder, put))
    if (taken === null) continue
    if (taken.revision === undefined) throw notConsistent(bucket)
    return {
      token: taken.revision,
      renew: () => whileHeld((ifMatch) => keys.touch(bucket, key, { ifMatch, ttlSeconds })),
      release: () => whileHeld((ifMatch) => keys.delete(bucket, key, { ifMatch }))
    }
  }
}

/** Resolves with null if the condition of the write does not hold. */
function unlessOvertaken<T>(writing: Promise<T>): Promise<T | null> {
  return writing.catch((thrown: unknown) => {
    if (thrown instanceof AnnealClientError && thrown.code === 'precondition_failed') return null
    throw thrown
  })
}

function notConsistent(bucket: string): AnnealClientError {
  const detail = `bucket ${JSON.stringify(bucket)} is not consistent, so a lock in it would exclude no other client: give it the type consistent`
  return AnnealClientError.misused(detail, { code: 'wrong_type', title: 'Wrong type' })
}
