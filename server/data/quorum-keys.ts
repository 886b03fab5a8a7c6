import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { KeyReadResult } from '../quorum/read/key-read.ts'
import type { KeyView, RequestOptions, StableReadOptions, StableView } from './data-request.ts'
import type { QuorumAccess } from './quorum-access.ts'

/** The reads of keys that are served by quorums. Plain keys and documents differ only in how they show the versions. */
export abstract class QuorumKeys {
  protected readonly context: CoordinatorContext
  protected readonly quorum: QuorumAccess

  constructor(context: CoordinatorContext, quorum: QuorumAccess) {
    this.context = context
    this.quorum = quorum
  }

  async get(bucket: string, key: ObjectKey, request: RequestOptions): Promise<KeyView> {
    const atLeast = this.quorum.decodeContext(key, request)
    return this.viewOf(key, await this.quorum.read(bucket, key, request, atLeast), request)
  }

  async getStable(key: ObjectKey, options: StableReadOptions): Promise<StableView> {
    const result = await this.quorum.readStable(key, options)
    return { ...result, view: await this.viewOf(key, result, {}) }
  }

  protected abstract viewOf(
    key: ObjectKey,
    result: KeyReadResult,
    request: RequestOptions
  ): KeyView | Promise<KeyView>
}
