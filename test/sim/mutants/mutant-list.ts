import { identityMutants } from './identity-mutants.ts'
import type { Mutant } from './mutant.ts'
import { operatorMutants } from './operator-mutants.ts'
import { regionMutants } from './region-mutants.ts'
import { repairMutants } from './repair-mutants.ts'
import { restMutants } from './rest-mutants.ts'
import { restartMutants } from './restart-mutants.ts'
import { serverMutants } from './server-mutants.ts'
import { storageMutants } from './storage-mutants.ts'
import { topologyMutants } from './topology-mutants.ts'
import { writeOrderMutants } from './write-order-mutants.ts'

/** Every mutant; names are unique. */
export const mutants: readonly Mutant[] = [
  ...storageMutants,
  ...writeOrderMutants,
  ...serverMutants,
  ...repairMutants,
  ...restartMutants,
  ...restMutants,
  ...identityMutants,
  ...operatorMutants,
  ...topologyMutants,
  ...regionMutants
]
