import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { readOnlyYaml } from './yaml-document.ts'

const services = readOnlyYaml('docker-compose.yml').at('services')

test('an extra node keeps its id if its container is recreated', (t) => {
  const volume = mkdtempSync(join(tmpdir(), 'anneal-volume-'))
  t.after(() => rmSync(volume, { recursive: true }))
  const script = services
    .at('extra', 'entrypoint', 2)
    .text.replaceAll('$$', '$')
    .replace('/var/lib/anneal', '.')
    .replace('exec node', 'echo')
  const start = (HOSTNAME: string) =>
    execFileSync('sh', ['-c', script], {
      cwd: volume,
      env: { ...process.env, HOSTNAME },
      encoding: 'utf8'
    })
  assert.equal(start('first'), 'bin/anneal.js start --id first\n')
  assert.equal(services.at('extra', 'environment', 'ANNEAL_DATA').text, '/var/lib/anneal/{id}')
  mkdirSync(join(volume, 'first'))
  assert.equal(start('second'), 'bin/anneal.js start --id first\n')
})
