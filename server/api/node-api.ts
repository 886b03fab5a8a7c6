import type { BackupsApi } from './backups-api.ts'
import type { FoundingApi, MemberActionsApi, MembershipApi } from './cluster-api.ts'
import type { AtomicApi, BucketsApi, KeysApi, ListKeys, WatchesApi } from './data-api.ts'
import type { HealthApi } from './health-api.ts'
import type { QuarantineApi, RepairApi, StorageApi } from './repair-api.ts'
import type { StatusApi } from './status-api.ts'
import type { TokensApi } from './tokens-api.ts'

/** The list of the interfaces that the HTTP server hands to its routes. A route takes only those that it uses. */
export interface NodeApi {
  readonly keys: KeysApi
  readonly listKeys: ListKeys
  readonly buckets: BucketsApi
  readonly atomic: AtomicApi
  readonly watches: WatchesApi
  readonly tokens: TokensApi
  readonly health: HealthApi
  readonly status: StatusApi
  readonly founding: FoundingApi
  readonly membership: MembershipApi
  readonly memberActions: MemberActionsApi
  readonly repair: RepairApi
  readonly quarantine: QuarantineApi
  readonly storage: StorageApi
  readonly backups: BackupsApi
}
