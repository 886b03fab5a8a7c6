import { AnnealError } from '../../core/errors.ts'

export type Folder = 'manifests' | 'packs' | 'locks' | 'damaged'
export type FilePath = `${Folder}/${string}`

export interface ByteRange {
  readonly start: number
  readonly length: number
}

/** The most files that a listing reads. They bound the memory of a job. */
const filesMax = { manifests: 50_000, packs: 2 ** 19, locks: 10_000, damaged: 2 ** 19 }

/** A place for backups. A file appears whole or not at all. Errors of all methods: `backup_failed`. */
export interface Target {
  /** Contains no secret. */
  readonly name: string
  /** Maps the names in a folder to their sizes. */
  list(folder: Folder): Promise<ReadonlyMap<string, number>>
  /**
   * Null if the file is missing. Returns fewer bytes if the file ends within the range, which must not be empty.
   * Errors: also DecodeError if it is not a regular file.
   */
  read(path: FilePath, range: ByteRange): Promise<Buffer | null>
  /** Resolves once the file is durable. Without content, it is an empty mark. */
  write(path: FilePath, content?: Uint8Array): Promise<void>
  /** Ignores a missing file. Works after a cancel too, so that a lock can be released. */
  remove(path: FilePath): Promise<void>
}

/** Errors: `backup_failed` if a listing has reached more files than the folder may have. */
export function checkFileCount({ name }: Target, folder: Folder, count: number): void {
  if (count <= filesMax[folder]) return
  throw backupFailed(
    `${name}/${folder} has more than ${filesMax[folder]} files; remove the foreign ones, or use a new target`
  )
}

export function backupFailed(message: string): AnnealError {
  return new AnnealError('backup_failed', message)
}
