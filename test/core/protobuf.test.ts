import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { messageBytesMax } from '../../core/limits.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import { KeysListedSchema } from '../../proto/gen/anneal/peer/v1/replica_pb.ts'

const decode = (hex: string) => decodeMessage(KeysListedSchema, Buffer.from(hex, 'hex'))

test('a truncated message is a DecodeError that names its type', () => {
  assert.throws(() => decode('0a051801'), /DecodeError: invalid KeysListed message/)
})

test('an unknown field is skipped, and not kept', () => {
  const message = decode('f807010a021801')
  assert.deepEqual([message.keys[0]?.live, message.$unknown], [true, undefined])
})

test('the largest message decodes within the smallest heap, even if it has only empty submessages', async () => {
  const script = `
    import { messageBytesMax } from '../../core/limits.ts'
    import { decodeMessage } from '../../core/protobuf.ts'
    import { NodeStatusSchema } from '../../proto/gen/anneal/peer/v1/admin_pb.ts'
    const emptyRepairs = Buffer.alloc(messageBytesMax.call, '3200', 'hex')
    process.stdout.write(String(decodeMessage(NodeStatusSchema, emptyRepairs).repairs.length))`
  const flags = ['--max-old-space-size=192', '--input-type=module', '--eval', script]
  const { stdout } = await promisify(execFile)(process.execPath, flags, {
    cwd: import.meta.dirname
  })
  assert.equal(Number(stdout), messageBytesMax.call / 2)
})
