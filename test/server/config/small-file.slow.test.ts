import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { tokenFromEnvironment } from '../../../client/token.ts'
import { readSmallFile } from '../../../server/config/small-file.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'

test('an endless file is refused, and a running node waits for no pipe', (t) => {
  const directory = temporaryTarget(t)
  execFileSync('mkfifo', [join(directory, 'pipe')])
  assert.throws(() => readSmallFile(join(directory, 'pipe'), 'regular'), /not a regular file/)
  assert.throws(() => readSmallFile(directory, 'regular'), /it is a directory/)
  assert.throws(() => readSmallFile('/dev/zero', 'regularOrPipe'), /larger than 2 MiB/)
  assert.throws(() => tokenFromEnvironment({ ANNEAL_TOKEN_FILE: '/dev/zero' }), /EFBIG/)
})
