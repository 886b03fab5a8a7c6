import 'reflect-metadata'
import assert from 'node:assert/strict'
import { KeyObject, webcrypto } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import * as x509 from '@peculiar/x509'
import { CredentialFiles, trialHandshake } from '../../../server/tls/credential-files.ts'
import { dayMs, days, pathsIn, writeTexts } from './certificates.ts'

const directory = await mkdtemp(join(tmpdir(), 'anneal-path-'))
after(() => rm(directory, { recursive: true, force: true }))

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
const keys = new Map<string, Promise<webcrypto.CryptoKeyPair>>()

function keysOf(name: string) {
  const pair = keys.get(name) ?? webcrypto.subtle.generateKey(algorithm, true, ['sign'])
  keys.set(name, pair)
  return pair
}

/** Certificates with the same name share their key, as renewed and cross-signed ones do. */
async function make(name: string, issuer: string, { fromMs, untilMs }: ReturnType<typeof days>) {
  const certificate = await x509.X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: `CN=${issuer}`,
    publicKey: (await keysOf(name)).publicKey,
    signingKey: (await keysOf(issuer)).privateKey,
    signingAlgorithm: algorithm,
    notBefore: new Date(fromMs),
    notAfter: new Date(untilMs),
    extensions: [
      name === 'node'
        ? new x509.SubjectAlternativeNameExtension([{ type: 'ip', value: '127.0.0.1' }])
        : new x509.BasicConstraintsExtension(true, undefined, true)
    ]
  })
  return `${certificate.toString()}\n`
}

const leaf = await make('node', 'issuing', days(-1, 365))
const issuing = (until: number, from = -9) => make('issuing', 'root', days(from, until))
const root = (until: number, from = -9) => make('root', 'root', days(from, until))
const cross = (until: number) => make('root', 'old', days(-9, until))
const old = (until: number, from = -9) => make('old', 'old', days(from, until))
const { privateKey } = await keysOf('node')
const key = KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString()

type Role = 'peer' | 'http' | 'clientAuth'
type Parts = readonly Promise<string>[]

async function textsOf(chain: Parts, ca: Parts) {
  const [above, trusted] = [await Promise.all(chain), await Promise.all(ca)]
  return { cert: leaf + above.join(''), key, ca: trusted.join('') }
}

async function open(role: Role, chain: Parts, ca: Parts) {
  const paths = pathsIn(directory, 'node')
  await writeTexts(paths, await textsOf(chain, ca))
  const warnings: string[] = []
  const warn = (fields: object) => warnings.push(JSON.stringify(fields))
  const files = await CredentialFiles.open({
    listener: role,
    files: { cert: paths.cert, key: paths.key, ca: ca.length === 0 ? null : paths.ca },
    isMutual: role === 'peer',
    verifiesClients: role !== 'http',
    host: '127.0.0.1',
    log: { debug() {}, info() {}, warn, error() {} }
  })
  return { files, paths, warnings }
}

/** Each case ends with the certificate that ends the path, its days, and the certificate that draws a warning. */
// biome-ignore format: a table
const accepted: [string, Role, chain: Parts, ca: Parts, string, number, string?][] = [
  ['a root above a trusted intermediate', 'peer', [issuing(900)], [issuing(900), root(2)], 'root', 2],
  ['an intermediate in the chain', 'peer', [issuing(3)], [root(900)], 'issuing', 3],
  ['an intermediate in the CA file alone', 'peer', [], [root(900), issuing(3)], 'issuing', 3],
  ['a renewed root', 'peer', [issuing(900)], [root(2), root(200)], 'root', 200],
  ['a renewed root that starts in time', 'peer', [issuing(900)], [root(200, 1), root(2)], 'root', 200, 'root'],
  ['a renewed root that starts too late', 'peer', [issuing(900)], [root(2), root(200, 3)], 'root', 2, 'root'],
  ['an expired copy of the root', 'peer', [issuing(900), root(-1)], [root(-1), root(900)], 'node', 365, 'root'],
  ['an expired copy of the intermediate', 'peer', [issuing(-1), issuing(90)], [root(900)], 'issuing', 90, 'issuing'],
  ['an expired cross-signature', 'peer', [issuing(900), cross(-1)], [old(-1), root(900)], 'node', 365, 'old'],
  ['an unused cross-signature', 'peer', [issuing(900), cross(2)], [old(2), root(900)], 'node', 365],
  ['a cross-signature in use', 'peer', [issuing(900), cross(2)], [old(900)], 'root', 2],
  ['unrelated authorities', 'peer', [issuing(900), old(9, 5)], [old(2), root(900)], 'node', 365, 'old'],
  ['HTTPS with its root', 'http', [issuing(900)], [issuing(900), root(2)], 'root', 2],
  ['HTTPS without a CA file', 'http', [issuing(3)], [], 'issuing', 3],
  ['HTTPS with an expired cross-signature', 'http', [issuing(900), cross(-1)], [], 'node', 365, 'root'],
  ['HTTPS with an unused CA file', 'http', [issuing(900)], [old(2)], 'node', 365],
  ['a separate CA for clients', 'clientAuth', [issuing(900)], [old(2)], 'old', 2]
]

for (const [title, role, chain, ca, name, daysLeft, ignored] of accepted) {
  test(`the path is found with ${title}`, async () => {
    const { files, warnings } = await open(role, chain, ca)
    const { expiry } = files.path
    assert.match(expiry.name, new RegExp(`^"CN=${name}" \\(serial \\w+\\) in .*node\\.`))
    assert.equal(Math.round((expiry.endMs - Date.now()) / dayMs), daysLeft)
    assert.match(warnings.join(), ignored === undefined ? /^$/ : new RegExp(`CN=${ignored}`))
  })
}

// biome-ignore format: a table
const refused: [string, Role, chain: Parts, ca: Parts, RegExp][] = [
  ['an expired root', 'peer', [issuing(900)], [issuing(900), root(-1)], /"CN=root" .*\.ca expired at .*; replace/],
  ['a root of the future', 'peer', [issuing(900)], [root(9, 1)], /"CN=root" .* not valid before .* clock/],
  ['an expired intermediate in the CA file', 'peer', [issuing(900)], [issuing(-1), root(900)], /"CN=issuing" .*\.ca expired/],
  ['a missing intermediate', 'peer', [], [root(900)], /add "CN=issuing", which issued "CN=node"/],
  ['a missing root', 'peer', [], [issuing(900)], /add "CN=root", which issued "CN=issuing"/],
  ['an expired root for HTTPS', 'http', [issuing(900)], [root(-1)], /"CN=root" .*\.ca expired/],
  ['an expired intermediate for HTTPS', 'http', [issuing(-1)], [], /"CN=issuing" .*\.crt expired/],
  ['an expired CA for clients', 'clientAuth', [issuing(900)], [old(-1)], /"CN=old" .*\.ca expired/]
]

for (const [title, role, chain, ca, reason] of refused) {
  test(`${title} is named at the start and at a reload`, async () => {
    await assert.rejects(open(role, chain, ca), reason)
    const { files, paths } = await open(role, [issuing(900)], ca.length === 0 ? [] : [root(900)])
    await writeTexts(paths, await textsOf(chain, ca))
    await files.reload('poll')
    assert.match(files.failure ?? '', reason)
  })
}

test('the end of a certificate that clients may skip is announced, and is no outage', async (t) => {
  const { files, warnings } = await open('http', [issuing(900), cross(2)], [])
  assert.match(files.path.expiry.name, /CN=root/)
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 3 * dayMs })
  await files.reload('poll')
  assert.match(files.path.expiry.name, /CN=node/)
  assert.match(warnings.join(), /CN=root.* expired at/)
})

test('OpenSSL skips the outdated certificates that the node ignores', async () => {
  const { files } = await open('http', [issuing(-1), issuing(90), cross(-1)], [root(-1), root(90)])
  assert.deepEqual(await trialHandshake(files.current), { asServer: null, asClient: null })
})
