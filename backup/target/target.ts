import { AnnealError } from '../../core/errors.ts'

export type Folder = 'manifests' | 'packs' | 'locks' | 'damaged'
export type FilePath = `${Folder}/${string}`

export interface ByteRange {
  readonly start: number
  readonly length: number
}

/** A place for backups. A file appears whole or not at all. Errors of all methods: `backup_failed`. */
export interface Target {
  /** Contains no secret. */
  readonly name: string
  /** Maps the names in a folder to their sizes. */
  list(folder: Folder): Promise<ReadonlyMap<string, number>>
  /** Null if the file is missing. A range must not be empty. */
  read(path: FilePath, range?: ByteRange): Promise<Buffer | null>
  /** Resolves once the file is durable. Without content, it is an empty mark. */
  write(path: FilePath, content?: Uint8Array): Promise<void>
  /** Ignores a missing file. Works after a cancel too, so that a lock can be released. */
  remove(path: FilePath): Promise<void>
}

export function backupFailed(message: string): AnnealError {
  return new AnnealError('backup_failed', message)
}
