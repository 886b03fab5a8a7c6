import { AnnealError } from '../core/errors.ts'
import type { Archive } from './format/archive.ts'
import { Envelope } from './format/encryption.ts'
import type { Action } from './job.ts'
import type { KnownTargets } from './known-targets.ts'
import { type ArchiveAccess, openArchive } from './open-archive.ts'
import type { BackupPorts } from './ports.ts'
import { type AwsVariables, s3AccessOf, withCaBundle } from './target/s3-access.ts'

/** What a node uses where a request names no target, key or credentials. */
export interface ArchiveDefaults {
  readonly settings: { readonly target: string | null; readonly key: string | null }
  readonly environment: AwsVariables
  /** Reads the file that `AWS_CA_BUNDLE` names. */
  readonly readFile: (path: string) => string
  readonly knownTargets: KnownTargets
  readonly ports: BackupPorts
}

/** Chooses the target, the credentials and the key for a request to a node. Errors: `bad_parameter`. */
export function openJobArchive(
  { settings, environment, readFile, knownTargets, ports }: ArchiveDefaults,
  action: Action | 'list',
  request: Partial<ArchiveAccess> & { readonly unencrypted?: boolean },
  signal: AbortSignal
): Archive {
  const { target = settings.target, key = settings.key } = request
  if (target === null) {
    throw new AnnealError('bad_parameter', 'give a target, or set backup.target on the node')
  }
  // The request's credentials and the node's are never mixed, or a request could send the node's to its own endpoint.
  // A request without an endpoint means Amazon, whatever the node's profile says.
  const requested = request.s3 && { endpoint: undefined, ...request.s3 }
  const credentials = target.startsWith('s3:') ? (requested ?? s3AccessOf(environment)) : undefined
  const s3 = credentials && withCaBundle(credentials, environment, readFile)
  const plain = openArchive({ target, s3 }, signal, ports)
  // Only the operator or the cluster's own record may waive the key. An attacker can forge the files in the target.
  const isKnownPlain =
    request.key === undefined && knownTargets.get(plain.target.name)?.isEncrypted === false
  const needsNoKey = request.unencrypted || (action !== 'create' && isKnownPlain)
  return needsNoKey ? plain : { ...plain, envelope: new Envelope(key) }
}
