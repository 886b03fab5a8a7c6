import assert, { AssertionError } from 'node:assert/strict'
import { atomicScripts } from '../atomic/atomic-scripts.ts'
import type { LifeReport } from '../life.ts'
import { backupScripts } from '../restore/backup-scripts.ts'
import { valueScripts } from '../values/value-scripts.ts'
import { batchScripts } from './batch-scripts.ts'
import { bucketScripts } from './bucket-scripts.ts'
import { clockScripts } from './clock-scripts.ts'
import { cloneScripts } from './clone-scripts.ts'
import { documentScripts } from './document-scripts.ts'
import { fillScripts } from './fill-scripts.ts'
import { handoverScripts } from './handover-scripts.ts'
import { keyLogScripts } from './key-log-scripts.ts'
import { logScripts } from './log-scripts.ts'
import { oldDiskScripts } from './old-disk-scripts.ts'
import { operationScripts } from './operation-scripts.ts'
import { plainScripts } from './plain-scripts.ts'
import { plainWriteScripts } from './plain-write-scripts.ts'
import { receiptScripts } from './receipt-scripts.ts'
import { restoreScripts } from './restore-scripts.ts'
import { roundScripts } from './round-scripts.ts'
import { ruleScripts } from './rule-scripts.ts'
import { sickNodeScripts } from './sick-node-scripts.ts'
import { sickRepairScripts } from './sick-repair-scripts.ts'
import { silentDiskScripts } from './silent-disk-scripts.ts'
import { type Script, Stage } from './stage.ts'
import { statusScripts } from './status-scripts.ts'

export type ScriptName =
  | keyof typeof plainWriteScripts
  | keyof typeof batchScripts
  | keyof typeof logScripts
  | keyof typeof keyLogScripts
  | keyof typeof bucketScripts
  | keyof typeof documentScripts
  | keyof typeof clockScripts
  | keyof typeof ruleScripts
  | keyof typeof roundScripts
  | keyof typeof operationScripts
  | keyof typeof silentDiskScripts
  | keyof typeof restoreScripts
  | keyof typeof plainScripts
  | keyof typeof fillScripts
  | keyof typeof cloneScripts
  | keyof typeof oldDiskScripts
  | keyof typeof handoverScripts
  | keyof typeof receiptScripts
  | keyof typeof sickNodeScripts
  | keyof typeof sickRepairScripts
  | keyof typeof statusScripts
  | keyof typeof atomicScripts
  | keyof typeof backupScripts
  | keyof typeof valueScripts

export const scripts: Readonly<Record<string, Script>> = {
  ...plainWriteScripts,
  ...batchScripts,
  ...bucketScripts,
  ...documentScripts,
  ...clockScripts,
  ...ruleScripts,
  ...roundScripts,
  ...logScripts,
  ...keyLogScripts,
  ...operationScripts,
  ...silentDiskScripts,
  ...restoreScripts,
  ...plainScripts,
  ...fillScripts,
  ...cloneScripts,
  ...oldDiskScripts,
  ...handoverScripts,
  ...receiptScripts,
  ...sickNodeScripts,
  ...sickRepairScripts,
  ...statusScripts,
  ...atomicScripts,
  ...backupScripts,
  ...valueScripts
}

/** Plays a script and judges its histories. A failed assertion violates the invariant `script`. */
export async function play(name: string, script = scripts[name]): Promise<LifeReport> {
  assert.ok(script, `there is a script "${name}"`)
  const stage = await Stage.open(script)
  const { k, l, violations, cluster } = stage
  try {
    await script.play(stage)
  } catch (thrown) {
    if (!(thrown instanceof AssertionError)) throw thrown
    violations.push({ invariant: 'script', detail: thrown.message })
  }
  const detail = k.judge() ?? l.judge()
  if (detail !== null) violations.push({ invariant: 'linearizable', detail })
  const timeline = k.events.map(({ text }) => text)
  const { time, network } = cluster.sim
  return {
    seed: 1,
    parameters: name,
    violations: violations.map((one) => ({ ...one, atMs: time.nowMs, timeline })),
    virtualMs: time.nowMs,
    operations: 0,
    acknowledged: 0,
    failed: 0,
    faults: 0,
    traceDigest: network.traceDigest
  }
}
