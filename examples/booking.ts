/** A change that happens exactly once, however often it is attempted. */
import { type AnnealClient, connect, retry } from './anneal.ts'

type Event = { readonly seats: number; readonly bookings: readonly string[] }

export async function setUp(client: AnnealClient): Promise<void> {
  await retry(() => client.setBucket('events', { type: 'consistent' }))
}

/** Creates an event, unless it exists. A plain put that arrives late would erase the bookings. */
export async function announce(client: AnnealClient, event: string, seats: number): Promise<void> {
  const empty = JSON.stringify({ seats, bookings: [] })
  await retry(() => client.update('events', event, ([current]) => current?.value ?? empty))
}

/** Books a seat once, however often it is called with the same id. Throws if no seat is left. */
export async function book(client: AnnealClient, event: string, bookingId: string): Promise<void> {
  await retry(() =>
    client.update('events', event, ([current]) => {
      if (current === undefined) throw new Error('there is no such event')
      const { seats, bookings } = current.json<Event>()
      if (bookings.includes(bookingId)) return current.value
      if (bookings.length >= seats) throw new Error('sold out')
      return JSON.stringify({ seats, bookings: [...bookings, bookingId] })
    })
  )
}

if (import.meta.main) {
  const client = connect()
  await setUp(client)
  const event = crypto.randomUUID()
  await announce(client, event, 2)
  const results = await Promise.allSettled([...'aabc'].map((id) => book(client, event, id)))
  console.log(results.map(({ status }) => (status === 'fulfilled' ? 'booked' : 'sold out')).join())
}
