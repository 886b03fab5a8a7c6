import { LocalReplica } from '../replica/local-replica.ts'
import type { NodeCore } from './open-core.ts'
import { openIngest } from './open-ingest.ts'

export type Replica = Awaited<ReturnType<typeof openReplica>>

/** Opens the local replica with the watermarks and ingest rules that guard it. */
export async function openReplica(core: NodeCore) {
  const opened = await openIngest(core)
  return { ...opened, local: new LocalReplica({ ...core, ingest: opened.ingest }) }
}
