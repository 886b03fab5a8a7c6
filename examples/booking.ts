/** A change that happens exactly once, however often it is attempted. */
import { type AnnealClient, connect, retry, unchanged } from './anneal.ts'

type Event = { readonly seats: number; readonly bookings: readonly string[] }

const eventsOf = (client: AnnealClient) => client.consistentBucket<Event>('events')

/** Creates an event, unless it exists. A plain put that arrives late would erase the bookings. */
export async function announce(client: AnnealClient, event: string, seats: number): Promise<void> {
  await retry(() => eventsOf(client).create(event, { seats, bookings: [] }))
}

/** Books a seat once, however often it is called with the same id. Throws if no seat is left. */
export async function book(client: AnnealClient, event: string, bookingId: string): Promise<void> {
  await retry(() =>
    eventsOf(client).update(event, (current) => {
      if (current === undefined) throw new Error('there is no such event')
      const { seats, bookings } = current
      if (bookings.includes(bookingId)) return unchanged
      if (bookings.length >= seats) throw new Error('sold out')
      return { seats, bookings: [...bookings, bookingId] }
    })
  )
}

if (import.meta.main) {
  const client = connect()
  const event = crypto.randomUUID()
  await announce(client, event, 2)
  const results = await Promise.allSettled([...'aabc'].map((id) => book(client, event, id)))
  console.log(results.map(({ status }) => (status === 'fulfilled' ? 'booked' : 'sold out')).join())
}
