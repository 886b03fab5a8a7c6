import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { s3AccessOf } from '../../../backup/target/s3-access.ts'
import { cleanSecret } from '../../../core/typed-text.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { readSmallFile } from '../../../server/config/small-file.ts'

const load = (yaml: string, env = {}) =>
  loadConfig({ flags: { config: 'a.yaml' }, env, readFile: () => yaml })

const equivalents = [
  ['node: {id: 1}', 'node: {id: "1"}'],
  ['node: {id: 007, zone: 1.10}', 'node: {id: "007", zone: "1.10"}'],
  ['backup: {keep: 7}', 'backup: {keep: "7"}'],
  ['seeds: 127.0.0.1:1, 127.0.0.1:2', 'seeds: ["127.0.0.1:1", "127.0.0.1:2"]'],
  ['storage: {memory: 1 GB}', 'storage: {memory: 1000000000}'],
  ['storage: {memory: 512Mi}', 'storage: {memory: 536870912}'],
  ['storage: {memory: 1gib}', 'storage: {memory: 1073741824}'],
  ['repair: {intervalMs: 1h30m}', 'repair: {intervalMs: 5400000}'],
  ['# Settings\rnode:\r  id: a\r', 'node: {id: a}'],
  ['repair: {intervalMs: 0.500s}', 'repair: {intervalMs: 500}'],
  ['repair: {intervalMs: 1086.400s}', 'repair: {intervalMs: 1086400}'],
  ['backup: {key: null, target: ~}\ntls: null\nlog:\nstorage: {memory: }', ''],
  ['log: {level: DEBUG}', 'log: {level: debug}'],
  ['hints: {enabled: "False"}', 'hints: {enabled: false}'],
  ['\ufeffnode:\r\n  id: a \r\n\r\n', 'node: {id: a}']
] as const

for (const [typed, clean] of equivalents) {
  test(`${JSON.stringify(typed)} means ${clean}`, () => assert.deepEqual(load(typed), load(clean)))
}

test('an empty variable counts as unset, except that of the backup key', () => {
  const file = 'node: {id: a}'
  const empty = { ANNEAL_ID: '', ANNEAL_CLUSTER_SECRET_FILE: '', ANNEAL_LOG__LEVEL: ' ' }
  assert.deepEqual(load(file, empty), load(file))
  assert.throws(() => load(file, { ANNEAL_BACKUP__KEY: '' }), /backup\.key/)
})

test('the error names a path that no shell has expanded, and a seed with a scheme', () => {
  for (const path of ['~/data', '$HOME/data', '%APPDATA%/data'])
    assert.throws(() => load(`node: {data: "${path}"}`), /no shell replaces ~ or a variable/)
  assert.throws(() => load('seeds: ["http://127.0.0.1:1"]'), /without a scheme/)
})

test('a file in UTF-16 or Latin-1 is refused with that cause', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'anneal-typed-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'file')
  const forms = [
    ['\ufeffid: a', 'utf16le'],
    ['id: a', 'utf16le'],
    ['id: Zürich', 'latin1']
  ] as const
  for (const [text, encoding] of forms) {
    writeFileSync(file, text, encoding)
    assert.throws(() => readSmallFile(file, 'regular'), /not UTF-8/)
  }
})

test('only the invisible bytes at the ends of a secret, and the form of its line ends, do not count', () => {
  for (const saved of ['\ufeffa b\nc', 'a b\r\nc\r\n\r\n', ' a b\nc\t', 'a b\nc\u00a0\u200b'])
    assert.equal(cleanSecret(saved), 'a b\nc')
})

test('a path in quotes, a point between thousands, a no-break space and an empty name of a key file are refused with their cause', () => {
  assert.throws(() => load('', { ANNEAL_DATA: '"data"' }), /or removes quotes/)
  assert.throws(() => load('hints: {maxAgeMs: 10.000}'), /"10.000" is not allowed/)
  assert.throws(() => load('', { ANNEAL_HINTS__MAX_AGE_MS: '10.000' }), /"10.000" is not allowed/)
  assert.throws(() => load('node:\n\u00a0\u00a0id: a'), /no-break space/)
  assert.throws(() => load('', { ANNEAL_BACKUP__KEY_FILE: '' }), /is empty; name the file/)
})

test('the variables of AWS may end in a carriage return', () => {
  const saved = { AWS_ACCESS_KEY_ID: 'id\r', AWS_SECRET_ACCESS_KEY: 'key\r', AWS_REGION: 'eu\r' }
  assert.deepEqual(s3AccessOf(saved), { accessKeyId: 'id', secretAccessKey: 'key', region: 'eu' })
})

test('a file that leaves a secret, a certificate or the target of backups empty is refused', () => {
  const names = [
    'backup.key',
    'backup.target',
    'cluster.secret',
    'http.auth.rootTokenFile',
    'tls.ca'
  ]
  for (const name of names) {
    for (const line of [`${name}:`, `${name}: #abc`, `${name}: &abc`, `{${name}}`])
      assert.throws(() => load(line), /is empty; give it a value/, line)
  }
})

test('an amount whose point may separate thousands is refused with any unit', () => {
  for (const time of ['86.400s', '1h 1.500 ms'])
    assert.throws(() => load(`hints: {maxAgeMs: ${time}}`), /may separate thousands/)
  assert.throws(() => load('limits: {maxValueBytes: 1.024 KiB}'), /may separate thousands/)
})

test('a path in typographic quotes is refused', () => {
  for (const path of ['“/data”', '„/data“', '‘/data’', '«/data»', '\u200b/data'])
    assert.throws(() => load(`node: {data: ${path}}`), /or removes quotes/, path)
})
