/** The span of a client's call. `endMs` is infinite while the call may still be running. */
export interface Call {
  readonly startMs: number
  endMs: number
  outcome: 'done' | 'unknown' | 'not applied'
}

/** A command that may add a token to a key, and that shows all tokens of the key afterwards. */
export interface TokenCall extends Call {
  readonly adds: string | null
  shown: readonly string[]
}

/**
 * Says why the history of a key is not linearizable, or returns null. Each token is added by one call, and only a flush
 * removes tokens. The judgement uses nothing but the times and replies that the clients have seen.
 */
export function wrongGrowth(calls: readonly TokenCall[], flushes: readonly Call[]): string | null {
  const adders = new Map(calls.map((call) => [call.adds, call]))
  const answered = calls.filter(({ outcome }) => outcome === 'done')
  for (const { shown, adds } of answered) {
    if (new Set(shown).size < shown.length) return `[${shown}] has a token twice`
    if (adds !== null && !shown.includes(adds)) return `[${shown}] lacks its own token ${adds}`
    const refused = shown.find(
      (one) => (adders.get(one)?.outcome ?? 'not applied') === 'not applied'
    )
    if (refused !== undefined) return `[${shown}] has ${refused}, which was not applied`
  }
  for (const first of answered) {
    for (const second of answered) {
      const wrong = wrongPair(first, second, flushes)
      if (wrong !== null) return `[${first.shown}] and [${second.shown}]: ${wrong}`
    }
  }
  return null
}

function wrongPair(first: TokenCall, second: TokenCall, flushes: readonly Call[]): string | null {
  const shared = new Set(first.shown).intersection(new Set(second.shown)).size
  if (shared > 0 && shared < Math.min(first.shown.length, second.shown.length))
    return 'neither value was built on the other'
  if (first.endMs >= second.startMs) return null
  const isBetween = ({ outcome, startMs, endMs }: Call) =>
    outcome === 'done' && first.endMs < startMs && endMs < second.startMs
  if (shared > 0 && flushes.some(isBetween)) return 'a value has survived a flush'
  // A flush that has failed takes effect before any later write, or never.
  const mayBeBetween = ({ outcome, startMs, endMs }: Call) =>
    outcome !== 'not applied' &&
    startMs < second.endMs &&
    (first.startMs <= endMs || (outcome === 'unknown' && first.adds === null))
  if (shared === first.shown.length || (shared === 0 && flushes.some(mayBeBetween))) return null
  return 'the later value has lost a token'
}
