import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RequestArrival } from '../../../../server/http/connections/request-arrival.ts'

const limits = { headersMs: 10, requestMs: 30 }

function connect() {
  const socket = { bytesRead: 0 }
  const arrival = new RequestArrival(socket, 0)
  const overdueAt = (...times: number[]) => times.map((ms) => arrival.isOverdue(ms, limits))
  const sendHeaders = () => {
    const request = { complete: false }
    socket.bytesRead += 100
    arrival.noteHeaders(request)
    return request
  }
  return { socket, arrival, overdueAt, sendHeaders }
}

test('a connection that sends nothing has the time of the headers', () => {
  assert.deepEqual(connect().overdueAt(9, 10), [false, true])
})

test('the time of a request includes that of its headers, and further bytes do not extend it', () => {
  const { socket, overdueAt, sendHeaders } = connect()
  socket.bytesRead = 1
  assert.deepEqual(overdueAt(5, 14), [false, false])
  sendHeaders()
  assert.deepEqual(overdueAt(34), [false])
  socket.bytesRead++
  assert.deepEqual(overdueAt(35), [true])
})

test('a connection is not timed between requests, and the next headers are', () => {
  const { socket, arrival, overdueAt, sendHeaders } = connect()
  const request = sendHeaders()
  assert.deepEqual(overdueAt(1), [false])
  request.complete = true
  assert.deepEqual(overdueAt(1000, 2000), [false, false])
  assert.equal(arrival.isArriving(), false)
  socket.bytesRead++
  assert.equal(arrival.isArriving(), true)
  assert.deepEqual(overdueAt(3000, 3009, 3010), [false, false, true])
})

test('a pipelined request does not inherit the time of the previous one', () => {
  const { overdueAt, sendHeaders } = connect()
  const first = sendHeaders()
  assert.deepEqual(overdueAt(0), [false])
  first.complete = true
  sendHeaders()
  assert.deepEqual(overdueAt(40, 69, 70), [false, false, true])
})
