import { registerBackup } from './backup/backup.ts'
import { registerBench } from './bench/bench.ts'
import { registerBucket, registerBuckets } from './buckets.ts'
import { registerExport } from './bulk/export.ts'
import { registerImport } from './bulk/import.ts'
import { registerLs } from './bulk/ls.ts'
import { registerCert } from './cert/cert.ts'
import { registerClone } from './clone/clone.ts'
import { registerCompact } from './compact.ts'
import { registerCompletion } from './completion/completion.ts'
import { registerConfig } from './config.ts'
import { registerDelete } from './data/delete.ts'
import { registerGet } from './data/get.ts'
import { registerIncrement } from './data/increment.ts'
import { registerPatch } from './data/patch.ts'
import { registerPut } from './data/put.ts'
import { registerTouch } from './data/touch.ts'
import { registerWatch } from './data/watch.ts'
import { registerDemo } from './demo/demo.ts'
import { registerDoctor } from './doctor/doctor.ts'
import { registerHints } from './hints.ts'
import { registerInit } from './init.ts'
import { registerKey } from './key.ts'
import { registerNode } from './node/node.ts'
import { registerQuarantine } from './quarantine.ts'
import { registerRecover } from './recover.ts'
import { registerRepair } from './repair/repair.ts'
import { registerRing } from './ring.ts'
import { registerSalvage } from './salvage.ts'
import { registerSlow } from './slow.ts'
import { registerStart } from './start.ts'
import { registerStatus } from './status/status.ts'
import { registerToken } from './token.ts'

/**
 * The commands under their headings in the help. Every command but `start` loads all these files, so a command imports a
 * large library only in its action.
 */
export const commandGroups = {
  'Run nodes:': [registerDemo, registerStart, registerConfig, registerInit],
  'Read and write keys:': [
    registerGet,
    registerPut,
    registerPatch,
    registerDelete,
    registerIncrement,
    registerTouch,
    registerLs,
    registerWatch
  ],
  'Manage buckets and data:': [
    registerBuckets,
    registerBucket,
    registerExport,
    registerImport,
    registerBackup
  ],
  'Inspect the cluster:': [
    registerStatus,
    registerDoctor,
    registerSlow,
    registerRing,
    registerKey,
    registerHints
  ],
  'Maintain the cluster:': [
    registerNode,
    registerRepair,
    registerClone,
    registerRecover,
    registerSalvage,
    registerCompact,
    registerQuarantine
  ],
  'Control access:': [registerToken, registerCert],
  'Tools:': [registerBench, registerCompletion]
}
