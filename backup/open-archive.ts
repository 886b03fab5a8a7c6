import type { Archive } from './format/archive.ts'
import { Envelope } from './format/encryption.ts'
import { commandPorts } from './ports.ts'
import type { S3Access } from './target/s3-access.ts'

/** Names a target and carries the secrets for it. */
export interface ArchiveAccess {
  readonly target: string
  readonly key?: string | undefined
  readonly s3?: S3Access | undefined
}

/** Opens a target together with the key to its files. Errors: `bad_parameter`. */
export function openArchive(
  { target, key, s3 }: ArchiveAccess,
  signal: AbortSignal,
  ports = commandPorts
): Archive {
  return {
    target: ports.openTarget(target, s3 ?? {}, signal),
    envelope: new Envelope(key ?? null),
    ports,
    signal
  }
}
