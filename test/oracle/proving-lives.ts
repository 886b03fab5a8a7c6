import {
  type ProvingFaults,
  type ProvingOptions,
  type ProvingOutcome,
  provingLife
} from './proving-life.ts'
import { type ProvingRules, soundProving } from './proving-node.ts'

export interface ProvingKind extends ProvingOptions {
  readonly name: string
}

/** The faults that the scheme must survive. */
export const soundProvingKinds: readonly ProvingKind[] = (['siblings', 'lww'] as const).flatMap(
  (mode) => [
    { name: `${mode}: lost and late messages, pauses, fallbacks`, mode },
    { name: `${mode}: old disks come back`, mode, faults: { oldDisk: true } },
    { name: `${mode}: crash loops, old disks`, mode, faults: { crashLoop: true, oldDisk: true } },
    { name: `${mode}: a replica forgets its row`, mode, faults: { forget: true } },
    {
      name: `${mode}: crashes, fsync`,
      mode,
      faults: { crash: true },
      durability: 'fsync' as const
    },
    { name: `${mode}: crashes, old disks, os`, mode, faults: { crash: true, oldDisk: true } },
    {
      name: `${mode}: a replica forgets its row, values expire, and what is dead is kept for a while`,
      mode,
      faults: { forget: true },
      graceMs: 60,
      ttlMsMax: 200
    }
  ]
)

interface Need {
  readonly faults: ProvingFaults
  /** A seed that fails without the rule; null if other rules almost always compensate. */
  readonly noticedBy: number | null
}

const needs: Readonly<Record<keyof ProvingRules, Need>> = {
  checkWatermarkOnIngest: { faults: { oldDisk: true }, noticedBy: 232 },
  peerCheckBeforeQuarantine: { faults: { forget: true }, noticedBy: 8 },
  rowsWholeOrNotAtAll: { faults: { forget: true, oldDisk: true }, noticedBy: 12 },
  reportBelowOwnHints: { faults: {}, noticedBy: 70 },
  watermarkNeedsEqualPairs: { faults: {}, noticedBy: 2 },
  watermarkNeedsSyncedRows: { faults: { crash: true, oldDisk: true }, noticedBy: null },
  collectOnlyBelowWatermark: { faults: { oldDisk: true }, noticedBy: 153 }
}

export interface BrokenKind extends ProvingKind {
  readonly noticedBy: number | null
}

/** Schemes with one dropped rule, each with the faults that expose it. */
export const brokenProvingKinds: readonly BrokenKind[] = (
  Object.keys(soundProving) as (keyof ProvingRules)[]
).map((rule) => ({
  name: `without ${rule}`,
  rules: { ...soundProving, [rule]: false },
  ...needs[rule]
}))

export function wentWrong(outcome: ProvingOutcome): boolean {
  const { lies, wronglyQuarantined, resurrected, lost, diverged, tombstonesLeft } = outcome
  return (
    lies > 0 ||
    wronglyQuarantined > 0 ||
    resurrected > 0 ||
    lost > 0 ||
    diverged > 0 ||
    tombstonesLeft > 0
  )
}

// Usage: `node proving-lives.ts [LIVES] [FIRST SEED]`. Exits with 1 if the sound scheme fails.
if (process.argv[1] === import.meta.filename) {
  const count = Number(process.argv[2] ?? 1000)
  const first = Number(process.argv[3] ?? 1)
  for (const kind of [...soundProvingKinds, ...brokenProvingKinds]) {
    const sums = new Map<string, number>()
    const bad: number[] = []
    for (let seed = first; seed < first + count; seed++) {
      const outcome = await provingLife(seed, kind)
      for (const [what, n] of Object.entries(outcome)) sums.set(what, (sums.get(what) ?? 0) + n)
      if (wentWrong(outcome)) bad.push(seed)
    }
    const told = [...sums].map(([what, sum]) => `${what} ${sum}`).join(', ')
    console.log(`${kind.name}: ${bad.length} of ${count} went wrong (${bad.slice(0, 5)}); ${told}`)
    if (soundProvingKinds.includes(kind) && bad.length > 0) process.exitCode = 1
  }
}
