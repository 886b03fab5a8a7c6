/** Makes all files that this process creates private, LevelDB's too. A worker thread cannot set the mask. */
export function keepFilesPrivate(): void {
  process.umask(0o077)
}
