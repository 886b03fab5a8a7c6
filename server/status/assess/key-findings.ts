import { keyText } from '../../../core/key-text.ts'
import { kibi } from '../../../core/limits.ts'
import { amount, showSize } from '../../../core/wording.ts'
import type { NodeFigures } from '../cluster-view.ts'
import { type HotKey, rankByBytes, reportedKeysMax } from '../collect/hot-keys.ts'
import { gravityOf } from '../collect/key-costs.ts'
import type { Finding } from '../schemas.ts'
import { finding } from './finding.ts'

type NamedKey = Pick<HotKey, 'bucket' | 'key'>

/** A key is large and busy from both figures on. */
const busyMin = { bytes: 256 * kibi, bytesPerSecond: 256 * kibi }
const namedMax = { perBucket: 3, total: 10 }

const advice = {
  siblings:
    'read the key, merge the values, and write the result with the context of that read. Then send the context with every put, or use an lww bucket',
  busy: 'split it into smaller keys, or use it less often. Every read and every write handles the whole key, even a small patch, and delays other requests',
  large:
    'split it into smaller keys if it changes often, because every write stores all of it. A value that rarely changes needs no action'
}

/**
 * Names the keys that have many siblings, that are large and busy, or that are very large. None is a problem, because the
 * cluster keeps its promises. The texts name keys, so they must reach no log, no metric and no history.
 */
export function keyFindings(
  reports: readonly Pick<NodeFigures, 'costlyKeys'>[],
  hotKeys: readonly HotKey[]
): Finding[] {
  const costly = reports
    .flatMap(({ costlyKeys }) => costlyKeys.slice(0, reportedKeysMax))
    .map((one) => ({ ...one, bucket: keyText(one.bucket), key: keyText(one.key) }))
    .sort((a, b) => gravityOf(b) - gravityOf(a))
  // Each key gets only the first finding that applies to it.
  const found = new Map<string, Finding>()
  const add = (key: NamedKey, severity: Finding['severity'], text: string, todo: string) => {
    const name = `key ${JSON.stringify(key.key)} of bucket ${JSON.stringify(key.bucket)}`
    const { bucket } = key
    found.getOrInsert(name, { ...finding(severity, 'keys', `${name} ${text}`, todo), bucket })
  }
  for (const one of costly.filter(({ siblings }) => siblings > 1)) {
    const text = `has ${amount(one.siblings, 'sibling')}, with ${showSize(one.bytes)} together`
    add(one, 'warning', text, advice.siblings)
  }
  for (const one of rankByBytes(hotKeys).filter(isLargeAndBusy)) {
    const text = `has ${showSize(one.bytes ?? 0)}, and its requests move ${showSize(one.bytesPerSecond ?? 0)}/s`
    add(one, 'warning', text, advice.busy)
  }
  for (const one of costly)
    add(one, 'info', `is very large: it has ${showSize(one.bytes)}`, advice.large)
  return firstOfEachBucket([...found.values()]).slice(0, namedMax.total)
}

/** It goes by the present size, because the measured bytes of a key that has just shrunk stay high for a minute. */
function isLargeAndBusy({ bytes, readsPerSecond, writesPerSecond }: HotKey): boolean {
  if (bytes === null || bytes < busyMin.bytes) return false
  return bytes * (readsPerSecond + writesPerSecond) >= busyMin.bytesPerSecond
}

/** Keeps a few warnings of each bucket, or else one note. A bucket of attachments would otherwise fill the list. */
function firstOfEachBucket(findings: readonly Finding[]): Finding[] {
  const { warning = [], info = [] } = Object.groupBy(findings, ({ severity }) => severity)
  const ordered = [...warning, ...info]
  const byBucket = Map.groupBy(ordered, ({ bucket }) => bucket)
  return ordered.filter((one) => {
    const place = byBucket.get(one.bucket)?.indexOf(one) ?? 0
    return place < (one.severity === 'warning' ? namedMax.perBucket : 1)
  })
}

/** Points from slow members to the keys first while one is large and busy, because its requests look like a slow machine. */
export function withKeysAsCause(slow: readonly Finding[], hotKeys: readonly HotKey[]): Finding[] {
  if (!hotKeys.some(isLargeAndBusy)) return [...slow]
  const hint = 'a large key is busy, and may be the cause, so see to that key first. Otherwise,'
  return slow.map((one) => ({ ...one, advice: `${hint} ${one.advice}` }))
}
