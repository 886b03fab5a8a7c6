import { atomicMutants } from './atomic-mutants.ts'
import { backupMutants } from './backup-mutants.ts'
import { batchMutants } from './batch-mutants.ts'
import { bucketMutants } from './bucket-mutants.ts'
import { clockMutants } from './clock-mutants.ts'
import { cloneMutants } from './clone-mutants.ts'
import { consistentMutants } from './consistent-mutants.ts'
import { documentMutants } from './document-mutants.ts'
import { fillMutants } from './fill-mutants.ts'
import { healthMutants } from './health-mutants.ts'
import { keyLogMutants } from './key-log-mutants.ts'
import { logMutants } from './log-mutants.ts'
import type { Mutant } from './mutant.ts'
import { receiptMutants } from './receipt-mutants.ts'
import { redisMutants } from './redis-mutants.ts'
import { repairMutants } from './repair-mutants.ts'
import { restoreMutants } from './restore-mutants.ts'
import { roundMutants } from './round-mutants.ts'
import { serverMutants } from './server-mutants.ts'
import { storageMutants } from './storage-mutants.ts'
import { valueMutants } from './value-mutants.ts'

/** Every mutant; names are unique. */
export const mutants: readonly Mutant[] = [
  ...logMutants,
  ...redisMutants,
  ...storageMutants,
  ...bucketMutants,
  ...documentMutants,
  ...clockMutants,
  ...serverMutants,
  ...batchMutants,
  ...repairMutants,
  ...restoreMutants,
  ...consistentMutants,
  ...roundMutants,
  ...atomicMutants,
  ...receiptMutants,
  ...healthMutants,
  ...fillMutants,
  ...keyLogMutants,
  ...cloneMutants,
  ...backupMutants,
  ...valueMutants
]
