/**
 * A shop whose carts and sessions stay writable in a network partition. docs/how-to/build-a-shop.md explains it.
 * Every write is safe to repeat and to arrive late, so each is wrapped in `retry`.
 */
import { type AnnealClient, AnnealClientError, type CrdtBucket, connect, retry } from './anneal.ts'

export interface Line {
  readonly id: string
  readonly item: string
  readonly quantity: number
}

interface Cart {
  readonly lines?: Record<string, Omit<Line, 'id'>>
  /** The time at which each line was removed, by its id. */
  readonly removed?: Record<string, number>
}

interface Session {
  readonly login?: { readonly user: string; readonly endsAt: number }
  readonly activeAt?: number
  readonly ended?: boolean
}

const idleMs = 30 * 60_000
const sessionSeconds = 86_400
/** A copy of an addition must not take longer than this to reach a replica. */
const removalMemoryMs = 7 * 86_400_000
const operationsPerPatch = 1000

const available = { r: 'available', w: 'available' } as const
const everyReplica = { r: 'all', w: 'all', sloppy: false } as const

export class Shop {
  readonly #carts: CrdtBucket<Cart>
  readonly #sessions: CrdtBucket<Session>

  private constructor(client: AnnealClient) {
    this.#carts = client.crdtBucket<Cart>('shop-carts', available)
    this.#sessions = client.crdtBucket<Session>('shop-sessions', available)
  }

  /** Starts an instance. Only the very first one needs a majority, to give the buckets their properties. */
  static async open(client: AnnealClient): Promise<Shop> {
    const shop = new Shop(client)
    await retry(() => shop.#carts.ready())
    await retry(() => client.setBucket('shop-sessions', { type: 'crdt', ttl: sessionSeconds }))
    return shop
  }

  /** Adds a line to a user's cart. The id is chosen before the first attempt, so a repeat stores the same line. */
  async add(user: string, item: string, quantity: number, id: string = crypto.randomUUID()) {
    const op = { op: 'set', path: `/lines/${checked(id)}`, value: { item, quantity } } as const
    const { minority = false } = await retry(() => this.#carts.patch(user, [op]))
    return { id, minority }
  }

  /** Removes a line that the user has seen, even if this side of a partition has not. */
  async remove(user: string, id: string) {
    const op = { op: 'set', path: `/removed/${checked(id)}`, value: Date.now() } as const
    const { minority = false } = await retry(() => this.#carts.patch(user, [op]))
    return { minority }
  }

  /** Returns a user's cart. With `minority`, it may lack the changes from the other side of a partition. */
  async cart(user: string): Promise<{ lines: Line[]; minority: boolean }> {
    let minority = false
    // A cart that is missing has no entry that could carry the mark.
    const onMinority = () => {
      minority = true
    }
    const entry = await retry(() => this.#carts.get(user, { onMinority }))
    const { lines = {}, removed = {} } = entry?.value ?? {}
    const kept = Object.entries(lines).filter(([id]) => !Object.hasOwn(removed, id))
    return { lines: kept.map(([id, line]) => ({ id, ...line })), minority }
  }

  /** Frees the space of a cart's removed lines. Returns false if a replica is missing, and a later run then does the work. */
  async cleanUp(user: string, now = Date.now()): Promise<boolean> {
    try {
      const entry = await this.#carts.get(user, { r: 'all', sloppy: false })
      const { lines = {}, removed = {} } = entry?.value ?? {}
      const ops = Object.entries(removed).flatMap(([id, removedAt]) => {
        const dropLine = { op: 'delete', path: `/lines/${id}` } as const
        if (Object.hasOwn(lines, id)) return [[dropLine]]
        // No replica has the line any more, and no copy of its addition is still under way.
        const dropRemoval = { op: 'delete', path: `/removed/${id}` } as const
        return now - removedAt > removalMemoryMs ? [[dropLine, dropRemoval]] : []
      })
      while (ops.length > 0)
        await this.#carts.patch(user, ops.splice(0, operationsPerPatch / 2).flat())
      return true
    } catch (error) {
      if (error instanceof AnnealClientError && error.isTransient) return false
      throw error
    }
  }

  /** Returns the id of a new session, which ends after half an hour without a refresh, and after a day at the latest. */
  async logIn(user: string): Promise<string> {
    const id = `${prefixOf(user)}${crypto.randomUUID()}`
    const now = Date.now()
    const ops = [
      { op: 'set', path: '/login', value: { user, endsAt: now + sessionSeconds * 1000 } },
      { op: 'set', path: '/activeAt', value: now }
    ] as const
    await retry(() => this.#sessions.patch(id, ops))
    return id
  }

  /** Extends a session and returns its user, or null if it has ended. With `minority`, it may have missed a login or a logout. */
  async refresh(id: string): Promise<{ user: string | null; minority: boolean }> {
    let minority = false
    const onMinority = () => {
      minority = true
    }
    const entry = await retry(() => this.#sessions.get(id, { onMinority }))
    const { login, activeAt = 0, ended } = entry?.value ?? {}
    const now = Date.now()
    if (!login || ended || now > Math.min(login.endsAt, activeAt + idleMs))
      return { user: null, minority }
    const op = { op: 'set', path: '/activeAt', value: now } as const
    const { document } = await retry(() => this.#sessions.patch(id, [op], { onMinority }))
    return { user: document?.ended ? null : login.user, minority }
  }

  /** Ends a session for good, because no other write touches `ended`. The other side of a partition learns of it when that has healed. */
  async logOut(id: string) {
    const op = { op: 'set', path: '/ended', value: true } as const
    const { minority = false } = await retry(() => this.#sessions.patch(id, [op]))
    return { minority }
  }

  /** Deletes a user's cart and sessions from every replica, or fails if one is missing. Close the account first, because later writes stay. */
  async deleteUser(user: string): Promise<void> {
    await this.#carts.delete(user, everyReplica)
    await this.#sessions.deletePrefix(prefixOf(user), everyReplica)
  }
}

const prefixOf = (user: string) => `${encodeURIComponent(user)}/`

/** The id of a line may come from a browser, and must not change the path that it is part of. */
function checked(id: string): string {
  if (/^[a-z\d-]{1,64}$/i.test(id)) return id
  throw new RangeError('the id of a line must have 1 to 64 letters, digits or hyphens')
}

if (import.meta.main) {
  const [phone, laptop] = [await Shop.open(connect()), await Shop.open(connect())]
  const user = `ada-${crypto.randomUUID()}`
  const session = await phone.logIn(user)
  const [milk] = await Promise.all([phone.add(user, 'milk', 1), laptop.add(user, 'tea', 2)])
  await laptop.remove(user, milk.id)
  await laptop.cleanUp(user)
  const { lines } = await phone.cart(user)
  console.log('the cart has', lines.map(({ item, quantity }) => `${quantity} ${item}`).join(', '))
  await Promise.all([phone.refresh(session), laptop.logOut(session), phone.refresh(session)])
  console.log('after a logout that raced with two refreshes:', (await phone.refresh(session)).user)
}
