import { open } from 'node:fs/promises'

/** Makes the content of a file durable. */
export async function syncFile(path: string): Promise<void> {
  const handle = await open(path, 'r')
  await handle.sync().finally(() => handle.close())
}

/** Makes the names in a directory durable. */
export function syncDirectory(path: string): Promise<void> {
  return syncFile(path)
}
