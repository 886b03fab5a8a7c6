import assert from 'node:assert/strict'
import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { test } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { keepObjectShapes } from '../../../server/process/object-shapes.ts'

test('answers of HTTP do not become hash tables where garbage is collected just before the seventh', () => {
  setFlagsFromString('--expose-gc')
  setFlagsFromString('--allow-natives-syntax')
  const collect: () => void = runInNewContext('gc')
  const hasFields: (object: object) => boolean = runInNewContext('(o) => %HasFastProperties(o)')
  const answer = () => new ServerResponse(new IncomingMessage(new Socket()))

  keepObjectShapes()
  for (let made = 0; made < 6; made++) answer()
  collect()

  assert.ok(hasFields(answer()))
  assert.ok(hasFields(answer()))
})
