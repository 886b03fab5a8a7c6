import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import type { DescField, DescMessage } from '@bufbuild/protobuf'
import { fileDesc, messageDesc } from '@bufbuild/protobuf/codegenv2'
import { LinkMessageSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import {
  lacksRelease,
  olderReleases,
  previousRelease,
  type Release,
  repository
} from './previous-release.ts'
import { previousSchema } from './previous-schema.ts'

function schemaOf({ commit }: Release): string {
  const path = `${commit}:proto/gen/anneal/peer/v1/peer_pb.ts`
  const source = execFileSync('git', ['show', path], { cwd: repository, encoding: 'utf8' })
  return /fileDesc\("(.+?)"/.exec(source)?.[1] ?? ''
}

const shapeOf = ({ fieldKind, scalar, oneof }: DescField) => [
  fieldKind,
  scalar,
  oneof !== undefined
]

/** Compares by field number. `buf breaking` would also reject renamed messages, although names are never sent. */
function assertCompatible(older: DescMessage, present: DescMessage): void {
  for (const field of older.fields) {
    const { number } = field
    if (present.proto.reservedRange.some(({ start, end }) => start <= number && number < end))
      continue
    const kept = present.fields.find((other) => other.number === number)
    assert.ok(kept, `${field} is neither kept nor reserved`)
    assert.deepEqual(shapeOf(kept), shapeOf(field), `${field} has changed its type`)
    if (field.message && kept.message) assertCompatible(field.message, kept.message)
  }
}

for (const release of olderReleases) {
  test(`the schema is wire-compatible with ${release.name}`, {
    skip: lacksRelease(release)
  }, () => {
    assertCompatible(messageDesc(fileDesc(schemaOf(release)), 0), LinkMessageSchema)
  })
}

test('the simulator has the schema of the previous release', {
  skip: lacksRelease(previousRelease)
}, () => {
  assert.equal(schemaOf(previousRelease), previousSchema)
})
