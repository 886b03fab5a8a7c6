/** Keeps the files of each user under a prefix. A page shows their sizes without an index, and one call deletes them all. */
import { type AnnealClient, connect, retry } from './anneal.ts'

// The slash keeps the files of `adam` out of the prefix of `ada`, and the encoding those of `ada/b`.
const prefixOf = (user: string) => `${encodeURIComponent(user)}/`

/** Stores a file under a new key, so that a retry does no harm. The bucket `files` has the type `lww`. */
export async function upload(client: AnnealClient, user: string, file: File): Promise<string> {
  const key = `${prefixOf(user)}${new Date().toISOString()}/${crypto.randomUUID()}`
  // Metadata travels in headers, which cannot hold every name.
  const meta = { name: encodeURIComponent(file.name) }
  await retry(() => client.put('files', key, file, { meta }))
  return key
}

/** Returns a page of a user's files, the newest first. For the next one, pass its cursor, unless that is null. */
export async function filesOf(client: AnnealClient, user: string, limit: number, cursor?: string) {
  const range = { prefix: prefixOf(user), reverse: true, details: true, limit, cursor }
  const page = await retry(() => client.list('files', range))
  const files = (page.details ?? []).map(({ key, size, contentType, lastModified, meta }) => {
    const name = decodeURIComponent(meta.get('name') ?? '')
    return { key, name, size, contentType, lastModified }
  })
  return { files, cursor: page.cursor }
}

/** Deletes a user's files, and returns their number. Close the account first, because later uploads stay. */
export async function deleteFilesOf(client: AnnealClient, user: string): Promise<number> {
  // With a majority, the call would succeed while a replica that is down still has the files.
  const everyReplica = { r: 'all', w: 'all', sloppy: false } as const
  const { deleted } = await client.deletePrefix('files', prefixOf(user), everyReplica)
  return deleted
}

if (import.meta.main) {
  const client = connect()
  await client.setBucket('files', { type: 'lww' })
  for (const user of ['ada', 'adam']) await deleteFilesOf(client, user)
  await upload(client, 'adam', new File(['hello'], 'note.txt', { type: 'text/plain' }))
  for (const name of ['a.png', 'b.png', 'c.png'])
    await upload(client, 'ada', new File([new Uint8Array(50_000)], name, { type: 'image/png' }))
  const first = await filesOf(client, 'ada', 2)
  const second = await filesOf(client, 'ada', 2, first.cursor ?? undefined)
  for (const { files } of [first, second])
    console.log(files.map((file) => `${file.name} ${file.size} ${file.contentType}`).join(', '))
  console.log(`${await deleteFilesOf(client, 'ada')} files of ada were deleted`)
  console.log(`adam still has ${(await filesOf(client, 'adam', 2)).files.length}`)
}
