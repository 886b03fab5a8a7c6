/** What the value files need from the machine. `storage/leveldb/files/disk-files.ts` has the real one, and the simulator its own. A file has a number. */
export interface Files {
  /** A file takes no record that would bring it above this size, except as its first. */
  readonly fileBytes: number
  /** Returns the size of each file. */
  list(): Promise<Map<number, number>>
  /** Creates a file, which must not exist. A crash may remove it until `syncNames` has ended. */
  create(number: number): Promise<NewFile>
  syncNames(): Promise<void>
  /** Fills `into` from a file, and returns the filled part. That is short if the file is, and empty if it is missing. */
  read(number: number, offset: number, into: Buffer): Promise<Buffer>
  /** The file may be missing. A crash may bring it back. */
  remove(number: number): Promise<void>
  /** Runs in the thread pool. */
  compress(value: Buffer): Promise<Buffer>
  /** Reverses `compress` for a value of `size` bytes. Rejects if the bytes are no result of it. */
  expand(bytes: Buffer, size: number): Promise<Buffer>
  close(): Promise<void>
}

export interface NewFile {
  /** Calls must not overlap. */
  append(parts: readonly Uint8Array[]): Promise<void>
  /** Makes the finished appends durable. Once it has failed, it always does. */
  sync(): Promise<void>
  close(): Promise<void>
}

export function valueFileName(number: number): string {
  return `${String(number).padStart(6, '0')}.values`
}
