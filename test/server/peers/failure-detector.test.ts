import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { FailureDetector } from '../../../server/peers/failure-detector.ts'

const silenceMs = 100

function connectedAt(nowMs: number): FailureDetector {
  const detector = new FailureDetector(silenceMs)
  detector.connected(nowMs)
  return detector
}

describe('a peer', () => {
  it('is down before it has connected', () => {
    assert.equal(new FailureDetector(silenceMs).isUp(0), false)
  })

  it('is down after a silence, and up again with its next message', () => {
    const detector = connectedAt(5)
    detector.heard(10)
    assert.deepEqual([detector.isUp(109), detector.upSinceMs], [true, 5])
    assert.equal(detector.isUp(110), false)
    detector.heard(130)
    assert.deepEqual([detector.isUp(140), detector.upSinceMs], [true, 130])
  })

  it('starts a new uptime with a new connection', () => {
    const detector = connectedAt(0)
    detector.connected(7)
    assert.equal(detector.upSinceMs, 7)
  })

  it('stays up through a pause of this process, unless it was down before', () => {
    const [down, up] = [connectedAt(0), connectedAt(200)]
    for (const detector of [down, up]) detector.discountPause(500, 750)
    assert.equal(down.isUp(750), false)
    assert.equal(up.isUp(799), true)
    assert.equal(up.isUp(800), false)
  })
})
