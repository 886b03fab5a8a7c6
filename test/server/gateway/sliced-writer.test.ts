import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Writable } from 'node:stream'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { SlicedWriter, SlicePace } from '../../../server/gateway/sliced-writer.ts'
import { progressBytes } from '../../../server/process/fair-share.ts'

/** A writer to a client that takes one write each time `read` is called. */
function slowClient(t: TestContext, pace?: SlicePace) {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const received: Buffer[] = []
  const events: (number | string)[] = []
  let take = () => {}
  const stream = new Writable({
    write: (chunk: Buffer, _encoding, done) => {
      take = () => {
        received.push(chunk)
        done()
      }
    }
  })
  const read = async (afterMs = 100) => {
    nowMs += afterMs
    take()
    await setImmediate()
  }
  return {
    writer: new SlicedWriter(stream, (bytes) => events.push(bytes), pace),
    received,
    events,
    read
  }
}

test('a client shows progress within a large write, and gets all parts in order', async (t) => {
  const { writer, received, events, read } = slowClient(t)
  const parts = [randomBytes(2 * progressBytes + 5), Buffer.alloc(0), randomBytes(7)]
  writer.write(parts.slice(0, 2), () => events.push('first'))
  writer.write(parts.slice(2), () => events.push('second'))
  writer.whenFlushed(() => events.push('flushed'))
  await read()
  assert.deepEqual(events, [progressBytes])
  assert.deepEqual([writer.pendingBytes, writer.isWaiting], [progressBytes + 12, true])
  await read()
  await read()
  assert.deepEqual(events, [progressBytes, progressBytes, 12, 'first', 'second', 'flushed'])
  assert.deepEqual([writer.pendingBytes, writer.isWaiting], [0, false])
  assert.deepEqual(Buffer.concat(received), Buffer.concat(parts))
})

test('the slices grow while the client keeps up, and are small again after a wait', async (t) => {
  const { writer, events, read } = slowClient(t)
  writer.write([Buffer.alloc(100 * progressBytes)])
  for (const afterMs of [0, 0, 0, 100, 100]) await read(afterMs)
  assert.deepEqual(
    events,
    [1, 4, 16, 16, 1].map((count) => count * progressBytes)
  )
})

test('the next response of a connection begins with the slices that its client has earned', async (t) => {
  const pace = new SlicePace()
  const slicesOfResponse = async (afterMs: number) => {
    const { writer, events, read } = slowClient(t, pace)
    writer.write([Buffer.alloc(6 * progressBytes)])
    while (writer.isWaiting) await read(afterMs)
    return events.length
  }
  const counts: number[] = []
  for (const afterMs of [0, 0, 100, 100]) counts.push(await slicesOfResponse(afterMs))
  assert.deepEqual(counts, [3, 1, 1, 6])
})
