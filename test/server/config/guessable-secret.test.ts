import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { ConfigError } from '../../../server/config/config-error.ts'
import { whyGuessable } from '../../../server/config/guessable-secret.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { settings } from '../../../server/config/settings.ts'
import { readRootTokens } from '../../../server/gateway/root-tokens.ts'

const published = readFileSync(
  join(import.meta.dirname, '../../../deploy/secrets/published-secret'),
  'utf8'
)
const strong = 'VGhpcyBpcyBub3QgcmFuZG9tLCBidXQgbG9uZy4='
const exposed = ['node.peer=0.0.0.0:9801']
const variables = ['{ANNEAL_CLUSTER_SECRET}', 'ANNEAL_CLUSTER_SECRET', '(cat /run/secret)'].map(
  (rest) => `$${rest}`
)

function load(secret: string, set: readonly string[], env: Record<string, string> = {}) {
  const fromFile = { ANNEAL_CLUSTER_SECRET_FILE: '/s', ...env }
  return loadConfig({ flags: { set }, env: fromFile, readFile: () => secret })
}

const refuses = (secret: string, why: RegExp) => (thrown: unknown) =>
  thrown instanceof ConfigError && why.test(thrown.message) && !thrown.message.includes(secret)

for (const [secret, why] of [
  ['hunter2', /fewer than 16/],
  [`hunter2${' '.repeat(16)}`, /fewer than 16/],
  ['changemechangeme', /repeats/],
  ['/etc/anneal/cluster-secret', /path of a file/],
  ['./secrets/Cluster', /path of a file/],
  ['{{ .Values.clusterSecret }}', /not expanded/],
  ...variables.map((text) => [text, /not expanded/] as const)
] as const) {
  test(`the secret ${secret} is refused beyond loopback, unless the operator accepts the risk`, () => {
    assert.throws(() => load(secret, exposed), refuses(secret, why))
    const forClients = ['node.http=10.0.0.1:8801', 'http.auth.open=true']
    assert.throws(() => load(secret, forClients), refuses(secret, why))
    load(secret, [])
    load(secret, [...exposed, 'cluster.insecure=true'])
    load(strong, exposed, { ANNEAL_CLUSTER_PREVIOUS_SECRET: secret })
  })
}

test('the published secret serves only a node without tokens and TLS', () => {
  load(published, exposed)
  for (const set of [['http.auth.rootTokenFile=t'], ['tls.cert=c', 'tls.key=k', 'tls.ca=a']]) {
    assert.throws(() => load(published, [...exposed, ...set]), /published with the sources/)
    load(strong, [...exposed, ...set], { ANNEAL_CLUSTER_PREVIOUS_SECRET: published })
  }
})

test('random secrets pass, also if they begin with a slash', () => {
  for (let i = 0; i < 2000; i++) {
    for (const encoding of ['base64', 'base64url', 'hex'] as const)
      assert.equal(whyGuessable(randomBytes(32).toString(encoding)), null)
  }
  assert.equal(whyGuessable(`/${strong}`), null)
})

test('no secret is taken from the command line', () => {
  for (const { path, variables } of settings.filter(({ secret }) => secret)) {
    assert.throws(
      () => loadConfig({ flags: { set: [`${path}=${strong}`] }, env: {}, readFile: () => '' }),
      refuses(strong, RegExp(`command line.*${variables[0]}_FILE`))
    )
  }
})

test('a variable that was not expanded is no root token', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'anneal-token-'))
  t.after(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'token'), `${variables[0]}\n`)
  assert.throws(() => readRootTokens(join(folder, 'token')), /not expanded/)
})
