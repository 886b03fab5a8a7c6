import { idsOf } from '../../../core/lists.ts'
import { amount } from '../../../core/wording.ts'
import type { NodeFacts } from '../cluster-view.ts'
import type { Finding } from '../schemas.ts'
import { findByHost, finding } from './finding.ts'
import type { AnsweredMember, Liveness } from './liveness.ts'

const dayMs = 86_400_000
/** The days before an expiry at which the warning begins. The Prometheus alerts use the same values. */
const warnDays = { certificate: 14, CA: 30 }
const renewals = {
  certificate: 'renew the certificate. The node loads it without a restart',
  CA: 'give the nodes and the clients a renewed copy of this CA, or rotate to a new CA'
}
const howToRotate = 'See docs/how-to/secure-a-cluster.md#rotate-certificates-and-secrets'

/** Reports certificates that expire soon or could not be reloaded, and unfinished migrations to TLS, access tokens or a new secret. */
export function securityFindings(liveness: Liveness, nowMs: number): Finding[] {
  return [
    ...findByHost(liveness.answered, liveness.hosts, (node, name) =>
      certificates(node, name, nowMs)
    ),
    ...transitions(liveness)
  ]
}

function certificates({ facts }: AnsweredMember, id: string, nowMs: number): Finding[] {
  // Both listeners usually have the same files.
  const found = new Map<string, Finding>()
  const add = (severity: Finding['severity'], text: string, advice: string) =>
    found.set(text, finding(severity, 'certificates', text, `${advice}. ${howToRotate}`))
  const announce = (what: keyof typeof warnDays, name: string, endMs: number) => {
    const days = Math.ceil((endMs - nowMs) / dayMs)
    const end = new Date(endMs).toJSON()
    if (!(days <= warnDays[what])) return
    const when = days <= 0 ? 'has expired' : `expires within ${amount(days, 'day')}`
    const text = `the ${what} of ${id} ${when}: ${name}, valid until ${end}`
    add(days <= 0 ? 'problem' : 'warning', text, renewals[what])
  }
  for (const tls of facts.tls) {
    if (tls.reloadFailure !== '') {
      const advice = 'put valid TLS files in place. The node loads them without a restart'
      add('warning', `${id} still uses its earlier TLS files: ${tls.reloadFailure}`, advice)
    }
    // If the CA expires first, a new certificate from that CA does not help.
    if (tls.expiresMs !== tls.caExpiresMs)
      announce('certificate', tls.certificateName, tls.expiresMs)
    if (tls.caExpiresMs !== 0) announce('CA', tls.caName, tls.caExpiresMs)
  }
  return [...found.values()]
}

function transitions(liveness: Liveness): Finding[] {
  const { answered } = liveness
  const listeners = Math.max(...answered.map(({ facts }) => facts.tls.length))
  const hasTokens = answered.some(({ facts }) => facts.needsTokens)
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
      'the root token is missing on',
      'such a node lets any client read, write and create tokens, unless it has entered the cluster since and serves none. Give all nodes http.auth.rootTokenFile, then check `anneal token list`'
    ],
    [
      ({ isChangingSecret }) => isChangingSecret,
      'a change of the secret is unfinished on',
      'remove cluster.previousSecret or cluster.acceptNoSecret once all nodes have the new secret'
    ]
  ]
  return cases.flatMap(([applies, text, advice]) => {
    const ids = idsOf(answered.filter(({ facts }) => applies(facts)))
    return ids.length === 0
      ? []
      : finding('warning', 'transitions', `${text} ${liveness.names(ids)}`, advice)
  })
}
