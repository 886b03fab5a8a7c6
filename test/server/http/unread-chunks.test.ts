import assert from 'node:assert/strict'
import { IncomingMessage } from 'node:http'
import { Socket } from 'node:net'
import { test } from 'node:test'
import { Admission } from '../../../server/http/admission.ts'

const limits = { maxInFlightRequests: 1, maxInFlightBytes: 1024, maxValueBytes: 1024 }

test('a disconnect in the chunked body of a GET, which no parser reads, does not end the process', async () => {
  const admission = new Admission(limits)
  const request = new IncomingMessage(new Socket())
  request.headers = { 'transfer-encoding': 'chunked' }
  const body = admission.holdChunks(request)
  request.destroy()
  // `events.once` would add an error listener and hide the failure.
  await new Promise((resolve) => body.once('close', resolve))
  assert.match(body.errored?.message ?? '', /incomplete body/)
})
