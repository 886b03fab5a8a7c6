/** Reading and writing, and a lock. */
import { connect } from './anneal.ts'

const client = connect()

await client.setBucket('users', { type: 'lww' })
await client.put('users', 'ada', JSON.stringify({ name: 'Ada' }), {
  contentType: 'application/json',
  ttlSeconds: 3600
})
const read = await client.get('users', 'ada')
if (read.kind === 'value') console.log(read.json<{ name: string }>().name)

await client.setBucket('locks', { type: 'consistent' })
const lock = await client.lock('locks', 'invoices', { ttlSeconds: 30, waitSeconds: 10 })
if (lock === null) throw new Error('another process holds the lock')
try {
  console.log(`writing the invoices with the fencing token ${lock.token}`)
} finally {
  await lock.release()
}
