import type { NodeFacts } from '../cluster-view.ts'
import type { Finding } from '../schemas.ts'
import { amount, names } from '../wording.ts'
import type { Answered } from './liveness.ts'
import { finding } from './node-findings.ts'

const dayMs = 86_400_000
/** As in the Prometheus alerts. */
const warnDays = { certificate: 14, CA: 30 }
const howToRotate = 'see docs/how-to/rotate-certificates-and-secrets.md'

/** Reports certificates that end soon or were not taken up, and unfinished moves to TLS, tokens or another secret. */
export function securityFindings(answered: readonly Answered[], nowMs: number): Finding[] {
  return [...answered.flatMap((node) => certificates(node, nowMs)), ...transitions(answered)]
}

function certificates({ id, answer }: Answered, nowMs: number): Finding[] {
  // Both listeners usually have the same files.
  const found = new Map<string, Finding['severity']>()
  for (const { expiresMs, caExpiresMs, reloadFailure } of answer.facts.tls) {
    if (reloadFailure !== '')
      found.set(`${id} keeps its earlier files: ${reloadFailure}`, 'warning')
    for (const what of ['certificate', 'CA'] as const) {
      const endMs = what === 'CA' ? caExpiresMs : expiresMs
      const days = Math.ceil((endMs - nowMs) / dayMs)
      if (endMs === 0 || !(days <= warnDays[what])) continue
      if (days <= 0) found.set(`the ${what} of ${id} has expired`, 'problem')
      else found.set(`the ${what} of ${id} expires within ${amount(days, 'day')}`, 'warning')
    }
  }
  const advice = `put valid TLS files in place, which needs no restart; ${howToRotate}`
  return [...found].map(([text, severity]) => finding(severity, 'certificates', text, advice))
}

function transitions(answered: readonly Answered[]): Finding[] {
  const listeners = Math.max(...answered.map(({ answer }) => answer.facts.tls.length))
  const hasTokens = answered.some(({ answer }) => answer.facts.needsTokens)
  const cases: readonly [applies: (facts: NodeFacts) => boolean, text: string, advice: string][] = [
    [
      ({ tls }) => tls.length < listeners,
      'TLS is missing on',
      'give all nodes the same TLS settings'
    ],
    [
      ({ tls }) => tls.some(({ allowPlain }) => allowPlain),
      'connections without TLS are still allowed on',
      'remove tls.allowPlain once all nodes and clients use TLS'
    ],
    [
      ({ needsTokens }) => hasTokens && !needsTokens,
      'any client can read, write and create tokens on',
      'give all nodes http.auth.rootTokenFile, then check `anneal token list`'
    ],
    [
      ({ isChangingSecret }) => isChangingSecret,
      'a change of the secret is unfinished on',
      'remove cluster.previousSecret or cluster.acceptNoSecret once all nodes have the new secret'
    ]
  ]
  return cases.flatMap(([applies, text, advice]) => {
    const ids = answered.filter(({ answer }) => applies(answer.facts)).map(({ id }) => id)
    return ids.length === 0
      ? []
      : finding('warning', 'transitions', `${text} ${names(ids)}`, advice)
  })
}
