import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { messageOf } from '../../core/errors.ts'
import { distinct } from '../../core/lists.ts'
import { isoTime } from '../../core/wording.ts'
import { readSmallFile } from '../../server/config/small-file.ts'
import { failedExit, usageExit } from '../common/exit.ts'
import { certificateOf, createAuthority, issueCertificate, type KeyPair } from './authority.ts'

export interface CertificateOptions {
  readonly dir: string
  readonly host: readonly string[]
  readonly days: number
  readonly client?: boolean
  readonly renew?: boolean
}

/** The document of `anneal cert create --json`. `cert` and `key` are the paths of the files. */
export interface CreatedCertificates {
  readonly ca: KeyPair & { readonly isNew: boolean }
  readonly certificates: readonly CreatedCertificate[]
}

interface CreatedCertificate extends KeyPair {
  readonly name: string
  /** The DNS names and IP addresses. A client certificate has none. */
  readonly hosts: readonly string[]
  readonly expires: string
}

const dayMs = 86_400_000
const authorityDays = 3653
/** Certificates start in the past, so that a node whose clock is behind accepts them. */
const backdateMs = 3_600_000
const hostsMax = 100
const loopback = ['localhost', '127.0.0.1', '::1']
const namePattern = /^[A-Za-z0-9][\w.-]{0,63}$/
const hostPattern = /^(?=.{1,253}$)(\*\.)?[\w-]+(\.[\w-]+)*$/

/** Writes the certificates and keys, and a CA if the directory has none. Errors: CliExit. */
export function createCertificates(
  names: readonly string[],
  options: CertificateOptions
): Promise<CreatedCertificates> {
  return create(names, options).catch((thrown: unknown) => {
    if (!(thrown instanceof Error && 'syscall' in thrown)) throw thrown
    throw failedExit(`cannot use ${options.dir}: ${thrown.message}`)
  })
}

async function create(
  names: readonly string[],
  options: CertificateOptions
): Promise<CreatedCertificates> {
  const { dir, days } = options
  const subjects = names.map((name) => subjectOf(name, options))
  const twice = subjects.find(({ name }, at) => subjects.findIndex((s) => s.name === name) < at)
  if (twice !== undefined) throw usageExit(`${twice.name} is named twice`)
  await mkdir(dir, { recursive: true })
  const nowMs = Date.now()
  const { cert, key, isNew, pair, endMs } = await openAuthority(dir, nowMs)
  const untilMs = Math.min(nowMs + days * dayMs, endMs)
  const certificates: CreatedCertificate[] = []
  for (const { name, hosts } of subjects) {
    const paths = pathsOf(dir, name)
    await writePair(
      paths,
      await issueCertificate(pair, { name, hosts, fromMs: nowMs - backdateMs, untilMs })
    )
    certificates.push({ name, hosts, cert: paths.cert, key: paths.key, expires: isoTime(untilMs) })
  }
  return { ca: { cert, key, isNew }, certificates }
}

function subjectOf(written: string, { dir, host, client, renew }: CertificateOptions) {
  const [name = '', ...lists] = written.split('=')
  if (!namePattern.test(name) || name.toLowerCase() === 'ca') {
    const allowed = 'up to 64 letters, digits, dots, dashes and underscores, other than "ca"'
    throw usageExit(`${JSON.stringify(name)} is not a name; it takes ${allowed}`)
  }
  const given = [...lists.flatMap((list) => list.split(',')), ...host]
  const wrong = given.find(
    (one) => !hostPattern.test(one) && (isIP(one) === 0 || one.includes('%'))
  )
  if (wrong !== undefined) {
    throw usageExit(`${JSON.stringify(wrong)} is not a DNS name or an IP address; omit any port`)
  }
  if (client && given.length > 0) throw usageExit('a client certificate has no hosts')
  if (given.length > hostsMax) throw usageExit(`a certificate takes up to ${hostsMax} hosts`)
  const paths = pathsOf(dir, name)
  const existing = Object.values(paths).find((path) => existsSync(path))
  if (existing !== undefined && !renew) {
    throw failedExit(`${existing} exists; add --renew to replace it`)
  }
  const before = given.length === 0 ? hostsIn(paths.cert) : null
  return { name, hosts: client ? [] : (before ?? distinct([name, ...given, ...loopback])) }
}

/** Returns the hosts that an existing certificate names, or null if it cannot be read. */
function hostsIn(path: string): string[] | null {
  try {
    const names = new X509Certificate(readPem(path)).subjectAltName ?? ''
    return [...names.matchAll(/(?:DNS|IP Address):([\w.:*-]+)/g)].map(([, host = '']) => host)
  } catch {
    return null
  }
}

async function openAuthority(dir: string, nowMs: number) {
  const paths = pathsOf(dir, 'ca')
  const isNew = !existsSync(paths.cert) && !existsSync(paths.key)
  const validity = { fromMs: nowMs - backdateMs, untilMs: nowMs + authorityDays * dayMs }
  if (isNew) await writePair(paths, await createAuthority(validity))
  try {
    const pair = {
      cert: readPem(paths.cert),
      key: readPem(paths.key)
    }
    const endMs = certificateOf(pair).validToDate.getTime()
    if (endMs <= nowMs) throw new Error('it has expired')
    return { ...paths, isNew, pair, endMs }
  } catch (thrown) {
    const problem = `the CA in ${dir} cannot sign: ${messageOf(thrown)}`
    const advice = 'put its ca.crt and ca.key there, or create a new CA with another --dir'
    throw failedExit(`${problem}; ${advice}`)
  }
}

function pathsOf(dir: string, name: string): KeyPair {
  return { cert: join(dir, `${name}.crt`), key: join(dir, `${name}.key`) }
}

/** Writes a certificate and its key. They are renamed into place, so that a running node never reads half a file. */
async function writePair(paths: KeyPair, { cert, key }: KeyPair): Promise<void> {
  const suffix = `.${process.pid}.new`
  await writeFile(paths.key + suffix, key, { mode: 0o600, flag: 'wx', flush: true })
  await writeFile(paths.cert + suffix, cert, { flag: 'wx', flush: true })
  for (const path of [paths.key, paths.cert]) await rename(path + suffix, path)
}

function readPem(path: string): string {
  try {
    return readSmallFile(path, 'regular')
  } catch (thrown) {
    throw new Error(`${path} cannot be read: ${messageOf(thrown)}`)
  }
}
