import { AnnealError } from '../../core/errors.ts'

export type Folder = 'manifests' | 'packs' | 'locks' | 'damaged'
export type FilePath = `${Folder}/${string}`

export interface FileRange {
  readonly start: number
  readonly length: number
}

/**
 * The most files that a listing reads. They bound the memory of a job. They are well above the limits at which a backup
 * is refused (`checkRoom`), so a target that backups have filled can still be listed and cleaned up.
 */
const filesMax = { manifests: 2 ** 16, packs: 2 ** 21, locks: 10_000, damaged: 2 ** 21 }
/** The requests for single files that a job sends at once. */
export const filesAtOnce = 16

/** The names in a folder, with their sizes. A size is null if the target has not looked it up. */
export type FolderListing = ReadonlyMap<string, number | null>

/** A place for backups. A file appears whole or not at all. Errors of all methods: `backup_failed`. */
export interface Target {
  /** The name for messages. It contains no secret. */
  readonly name: string
  /** Whether the store has said that it keeps a file which it has deleted, as a versioned bucket does. */
  readonly keepsDeleted?: boolean
  /** Lists a folder. Of a very large one, it may have only the sizes for which `needsSize` returns true. */
  list(folder: Folder, needsSize?: (name: string) => boolean): Promise<FolderListing>
  /**
   * Reads a range of a file, which must not be empty. Returns null if the file is missing, and fewer bytes if it ends
   * within the range. Errors: also DecodeError if it is not a regular file, and ArchivedFile.
   */
  read(path: FilePath, range: FileRange): Promise<Buffer | null>
  /** Writes a file, and resolves once it is durable. Without `content`, the file is empty. */
  write(path: FilePath, content?: Uint8Array): Promise<void>
  /** Deletes a file, and ignores a missing one. It works after a cancel too, so that a lock can be released. */
  remove(path: FilePath): Promise<void>
  /**
   * Whether the target lies in this directory, or in any that has a file named `marker`, whatever links lead to them. Only a
   * target on this machine has the method.
   */
  isInside?(directory: string, marker: string): Promise<boolean>
}

/** A file is intact, but lies in a storage class that cannot be read at once. */
export class ArchivedFile extends AnnealError {
  constructor(name: string) {
    super(
      'backup_failed',
      `${name} is in an archive tier of the store, such as Glacier: restore the object there before you read this backup, and exclude the target from the lifecycle rule`
    )
  }
}

/** Throws `backup_failed` if a listing has found more files than the folder may have. */
export function checkFileCount({ name }: Target, folder: Folder, count: number): void {
  if (count <= filesMax[folder]) return
  throw backupFailed(
    `${name}/${folder} has more than ${filesMax[folder]} files; remove the foreign ones, or use a new target`
  )
}

/** Whether the listing has the file, and shows no other size for it. */
export function hasFile(listing: FolderListing, name: string, bytes: number): boolean {
  const size = listing.get(name)
  return size === null || size === bytes
}

export function backupFailed(message: string): AnnealError {
  return new AnnealError('backup_failed', message)
}
