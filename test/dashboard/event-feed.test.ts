import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { type TestContext, test } from 'node:test'
import { AnnealError } from '../../core/errors.ts'
import { EventFeed, type EventSink } from '../../dashboard/event-feed.ts'

const intervalMs = 1000
const everything = { isAllowed: () => true, visible: ({ json }: { json: string }) => json }

class FakeClient extends EventEmitter implements EventSink {
  writableLength = 0
  isSlow = false
  isEnded = false
  isDestroyed = false
  texts: string[] = []

  write(text: string): void {
    this.texts.push(text)
    if (this.isSlow) this.writableLength += text.length
  }

  end(): void {
    this.isEnded = true
  }

  destroy(): void {
    this.isDestroyed = true
  }

  /** The names and data of the events since the last call. */
  take(): string[] {
    const found = this.texts.join('').matchAll(/^event: (.*)\ndata: (.*)$/gm)
    this.texts = []
    return [...found].map(([, name, data]) => `${name} ${data}`)
  }
}

/** Opens a feed with mock timers and events that the test controls. */
function openFeed(context: TestContext) {
  context.mock.timers.enable({ apis: ['setInterval'] })
  const world = { events: new Map([['a', '1']]), reads: 0, awakenings: 0, isStopping: false }
  const feed = new EventFeed({
    open: () => {
      world.awakenings++
      return () => {
        world.reads++
        return new Map([...world.events].map(([name, json]) => [name, { json }]))
      }
    },
    isStopping: () => world.isStopping
  })
  const tick = (times = 1) => context.mock.timers.tick(intervalMs * times)
  return { feed, world, tick }
}

test('a listener receives all events at once, and then the changes', (context) => {
  const { feed, world, tick } = openFeed(context)
  world.events.set('b', '1')
  const client = new FakeClient()
  feed.add(client, everything)
  assert.deepEqual(client.take(), ['a 1', 'b 1'])
  tick()
  assert.deepEqual(client.take(), [])
  world.events.set('b', '2')
  tick()
  assert.deepEqual(client.take(), ['b 2'])
})

test('a slow listener skips updates and then receives the latest of each event', (context) => {
  const { feed, world, tick } = openFeed(context)
  const slow = new FakeClient()
  slow.isSlow = true
  feed.add(slow, everything)
  slow.take()
  for (const value of ['2', '3', '4']) {
    world.events.set('a', value).set('b', value)
    tick()
  }
  assert.deepEqual(slow.take(), [], 'a slow subscriber gets no further events')
  slow.writableLength = 0
  tick()
  assert.deepEqual(slow.take(), ['a 4', 'b 4'])
})

test('a listener that reads nothing is disconnected', (context) => {
  const { feed, tick } = openFeed(context)
  const stuck = new FakeClient()
  stuck.isSlow = true
  feed.add(stuck, everything)
  tick(29)
  assert.equal(stuck.isDestroyed, false)
  tick()
  assert.equal(stuck.isDestroyed, true)
  assert.equal(feed.listenerCount, 0)
})

test('the feed reads nothing while it has no listeners', (context) => {
  const { feed, world, tick } = openFeed(context)
  tick(5)
  assert.equal(world.reads, 0)
  const client = new FakeClient()
  feed.add(client, everything)
  client.emit('close')
  const { reads } = world
  tick(5)
  assert.equal(world.reads, reads)
  const next = new FakeClient()
  feed.add(next, everything)
  assert.equal(world.awakenings, 2)
  assert.deepEqual(next.take(), ['a 1'], 'a late subscriber gets the full state')
})

test('a stopping node ends all streams and refuses new ones', (context) => {
  const { feed, world, tick } = openFeed(context)
  const client = new FakeClient()
  feed.add(client, everything)
  world.isStopping = true
  tick()
  assert.equal(client.isEnded, true)
  assert.equal(feed.listenerCount, 0)
  const isNotReady = (error: unknown) => error instanceof AnnealError && error.code === 'not_ready'
  assert.throws(() => feed.add(new FakeClient(), everything), isNotReady)
})
