import { AnnealError } from '../../core/errors.ts'

export type Folder = 'manifests' | 'packs' | 'locks' | 'damaged'
export type FilePath = `${Folder}/${string}`

export interface FileRange {
  readonly start: number
  readonly length: number
}

/** The most files that a listing reads. They bound the memory of a job. */
const filesMax = { manifests: 50_000, packs: 2 ** 19, locks: 10_000, damaged: 2 ** 19 }

/** A place for backups. A file appears whole or not at all. Errors of all methods: `backup_failed`. */
export interface Target {
  /** The name for messages. It contains no secret. */
  readonly name: string
  /** Maps the names in a folder to their sizes. */
  list(folder: Folder): Promise<ReadonlyMap<string, number>>
  /**
   * Reads a range of a file, which must not be empty. Returns null if the file is missing, and fewer bytes if it ends
   * within the range. Errors: also DecodeError if it is not a regular file.
   */
  read(path: FilePath, range: FileRange): Promise<Buffer | null>
  /** Writes a file, and resolves once it is durable. Without `content`, the file is empty. */
  write(path: FilePath, content?: Uint8Array): Promise<void>
  /** Deletes a file, and ignores a missing one. It works after a cancel too, so that a lock can be released. */
  remove(path: FilePath): Promise<void>
}

/** Throws `backup_failed` if a listing has found more files than the folder may have. */
export function checkFileCount({ name }: Target, folder: Folder, count: number): void {
  if (count <= filesMax[folder]) return
  throw backupFailed(
    `${name}/${folder} has more than ${filesMax[folder]} files; remove the foreign ones, or use a new target`
  )
}

export function backupFailed(message: string): AnnealError {
  return new AnnealError('backup_failed', message)
}
