import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  type CertificateSubject,
  createAuthority,
  issueCertificate,
  type KeyPair
} from '../../../cli/cert/authority.ts'
import { CredentialFiles } from '../../../server/tls/credential-files.ts'
import type { PemTexts } from '../../../server/tls/credentials.ts'
import { TlsEndpoint } from '../../../server/tls/endpoint.ts'
import { silentLog } from '../../support/silent-log.ts'

export const dayMs = 86_400_000

export function days(from: number, until: number) {
  return { fromMs: Date.now() + from * dayMs, untilMs: Date.now() + until * dayMs }
}

export function newAuthority(): Promise<KeyPair> {
  return createAuthority(days(-10, 1000))
}

/** The files of a node on loopback. */
export async function nodeTexts(authority: KeyPair, subject: Partial<CertificateSubject> = {}) {
  const pair = await issueCertificate(authority, {
    name: 'node',
    hosts: ['127.0.0.1'],
    ...days(-1, 100),
    ...subject
  })
  return { ...pair, ca: authority.cert }
}

export function pathsIn(directory: string, name: string) {
  const path = (ending: string) => join(directory, `${name}.${ending}`)
  return { cert: path('crt'), key: path('key'), ca: path('ca') }
}

/** Overwrites the files in place and one after the other, as a careless script would. */
export async function writeTexts(paths: ReturnType<typeof pathsIn>, texts: Partial<PemTexts>) {
  for (const name of ['cert', 'key', 'ca'] as const) {
    const text = texts[name]
    if (typeof text === 'string') await writeFile(paths[name], text)
  }
}

/** An endpoint that can dial itself. */
export async function peerEndpoint(given?: KeyPair): Promise<TlsEndpoint> {
  const authority = given ?? (await newAuthority())
  const directory = await mkdtemp(join(tmpdir(), 'anneal-tls-'))
  const paths = pathsIn(directory, 'peer')
  await writeTexts(paths, await nodeTexts(authority, { hosts: ['127.0.0.1', '::1', 'localhost'] }))
  const shared = {
    listener: 'peer',
    log: silentLog
  } as const
  const options = {
    ...shared,
    files: paths,
    isMutual: true,
    verifiesClients: true,
    host: 'localhost'
  }
  const files = await CredentialFiles.open(options)
  await rm(directory, { recursive: true })
  return new TlsEndpoint({ ...shared, files, allowPlain: false, verifiesClients: true })
}

/** Files that must not replace `good`, each with the reason that the operator is given. */
export async function brokenTexts(authority: KeyPair, good: PemTexts) {
  const next = await nodeTexts(authority)
  const other = await newAuthority()
  const half = (text: string) => text.slice(0, text.length / 2)
  const cases: (readonly [Partial<PemTexts>, RegExp])[] = [
    [await nodeTexts(authority, days(-2, -1)), /\.crt expired at /],
    [{ cert: half(next.cert) }, /\.crt has an incomplete PEM block/],
    [{ cert: next.cert }, /\.key is not the key of the certificate/],
    [{ ...(await nodeTexts(other)), ca: good.ca }, /\.ca does not validate the certificate/],
    [{ ca: good.ca + half(other.cert) }, /\.ca has an incomplete PEM block/],
    [{ ca: other.cert }, /\.ca does not validate the certificate/],
    [await nodeTexts(authority, days(1, 2)), /is not valid before /],
    [await nodeTexts(authority, { hosts: ['elsewhere'] }), /does not name 127\.0\.0\.1/],
    [await nodeTexts(authority, { hosts: [] }), /as a server \(INVALID_PURPOSE\)/],
    [
      await nodeTexts(await createAuthority(days(-2, -1))),
      /the CA "CN=Anneal CA .*\.ca expired at .*; replace it/
    ],
    [{ key: half(good.key) }, /\.key has no complete, unencrypted private key/],
    [{ cert: good.cert.replace(/\nMII./, '\nAAAA') }, /\.crt has a damaged certificate/],
    [{ cert: good.key }, /\.crt has no certificate/],
    [{ ca: ' '.repeat(3_000_000) }, /\.ca cannot be read: it is larger than 2 MiB/],
    [{ ca: '' }, /\.ca has no certificate/]
  ]
  return cases.map(([texts, reason]) => ({ texts: { ...good, ...texts }, reason }))
}
