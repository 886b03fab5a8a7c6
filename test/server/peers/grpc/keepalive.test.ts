import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Keepalive } from '../../../../server/peers/grpc/keepalive.ts'

/** Two ends of a connection. `beats` returns the keepalives that they sent, or throws if one closes. */
function connect() {
  const ends = [0, 1].map(() => ({ keepalive: new Keepalive() }))
  for (const { keepalive } of ends) keepalive.mayIdle = true
  const line = { isCut: false }
  const deliver = (from: number, what: 'data' | 'keepalive') => {
    const end = ends[1 - from]
    if (end === undefined || line.isCut) return
    end.keepalive.heard(what === 'data')
  }
  const beats = (count: number, each = () => {}) => {
    let sent = 0
    for (let beat = 1; beat <= count; beat++) {
      each()
      for (const [i, end] of ends.entries()) {
        const action = end.keepalive.beat()
        if (action === 'close') throw new Error(`closed at beat ${beat}`)
        if (action === 'wait') continue
        sent++
        deliver(i, 'keepalive')
      }
    }
    return sent
  }
  return { line, deliver, beats, send: () => ends[0]?.keepalive.sent() }
}

describe('a connection that may be idle', () => {
  it('stays open with one keepalive from each end in sixty beats', () => {
    assert.equal(connect().beats(600), 20)
  })

  it('acknowledges a message that gets no answer, once', () => {
    const { send, deliver, beats } = connect()
    send()
    deliver(0, 'data')
    assert.equal(beats(50), 1)
  })

  it('stays open while the pieces of a large frame crawl through', () => {
    const { send, deliver, beats } = connect()
    send()
    assert.ok(beats(50, () => deliver(0, 'data')) >= 50)
  })

  it('closes four beats after a message to a vanished peer', () => {
    const { send, line, beats } = connect()
    line.isCut = true
    beats(20)
    send()
    assert.throws(() => beats(50), /closed at beat 4$/)
  })

  it('closes at last, even if it sends nothing', () => {
    const { line, beats } = connect()
    line.isCut = true
    assert.throws(() => beats(600), /closed at beat 180$/)
  })
})
