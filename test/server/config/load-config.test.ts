import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as fc from 'fast-check'
import type { ConfigFlags } from '../../../server/config/config-layers.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import type { Config } from '../../../server/config/schema.ts'
import { settings } from '../../../server/config/settings.ts'
import { tlsSettingsOf } from '../../../server/config/tls-settings.ts'
import { withSecretsAsVariables } from '../../support/secret-settings.ts'

interface Given {
  readonly flags?: ConfigFlags
  readonly env?: Record<string, string>
  /** The content of files by path. */
  readonly files?: Readonly<Record<string, string>>
}

function load(given: Given): Config {
  const readFile = (path: string): string => {
    const content = given.files?.[path]
    if (content === undefined) throw new Error('there is no such file')
    return content
  }
  return loadConfig({ flags: given.flags ?? {}, env: given.env ?? {}, readFile })
}

test('the defaults apply if nothing is set', () => {
  const config = load({ env: { PATH: '/bin' } })
  assert.equal(config.node.id, 'n1')
  assert.equal(config.node.data, './anneal-data/n1')
  assert.equal(config.node.http, '127.0.0.1:8801')
  assert.deepEqual(config.seeds, [])
  assert.deepEqual(config.replication, {
    n: 3,
    regions: null,
    r: 'quorum',
    w: 'quorum',
    sloppy: true,
    regionBatchMs: 500,
    regionCompression: true
  })
  assert.equal(config.limits.maxValueBytes, 1024 * 1024)
  assert.equal(config.limits.minFreeDiskBytes, null)
  assert.equal(config.tombstones.graceMs, 24 * 60 * 60 * 1000)
})

test('precedence is flags, variables, file, defaults', async () => {
  const sources = fc.record({ flag: fc.boolean(), long: fc.boolean(), file: fc.boolean() })
  await fc.assert(
    fc.property(sources, ({ flag, long, file }) => {
      const config = load({
        flags: {
          ...(flag ? { set: ['repair.intervalMs=1001'] } : {}),
          ...(file ? { config: 'f' } : {})
        },
        env: long ? { ANNEAL_REPAIR__INTERVAL_MS: '1002' } : {},
        files: { f: 'repair: {intervalMs: 1003}' }
      })
      assert.equal(config.repair.intervalMs, flag ? 1001 : long ? 1002 : file ? 1003 : 60_000)
    })
  )
})

test('every setting can be given by every one of its variables', () => {
  const texts = new Map([
    ['node.publishedOn', '127.0.0.1'],
    ['cluster.partitions', '512'],
    ['cluster.maxFeatureLevel', '4'],
    ['replication.regions', 'eu=3,us=2'],
    ['replication.regionBatchMs', '50'],
    ['backup.target', '/backups'],
    ['backup.at', '03:30'],
    ['http.allowedHosts', 'db.example.com,*.example.org'],
    ['http.cors.origins', 'https://app.example.com,http://localhost:5173'],
    ['backup.keep', '7d'],
    ['backup.key', 'k'.repeat(44)],
    ['redis.multiAcrossKeys', 'allow'],
    ['readRepair.mode', 'sync'],
    ['log.level', 'debug'],
    ['tracing.endpoint', 'http://127.0.0.1:4318'],
    ['storage.memory', '268435456'],
    ['repair.concurrency', '5'],
    ['seeds', '10.0.0.1:1, [::1]:2']
  ])
  const byKind = { text: '127.0.0.1:77', number: '2', fraction: '0.5', boolean: 'true' }
  const numbers = { bytes: '65537', duration: '4567', list: '', map: '', choice: '' }
  for (const setting of settings) {
    const isName = ['id', 'host', 'zone', 'region', 'name'].includes(
      setting.path.split('.')[1] ?? ''
    )
    const written = isName
      ? 'x'
      : (texts.get(setting.path) ?? { ...byKind, ...numbers }[setting.kind])
    // Raise the related limits, so that no combination is contradictory.
    const others = ['http.requestTimeoutMs=9999', 'limits.maxInFlightBytes=1 GiB']
    others.push(
      'cluster.secret=the secret of this test',
      'tls.cert=c',
      'tls.key=k',
      'tls.ca=a',
      'http.auth.rootTokenFile=t'
    )
    const { set, env } = withSecretsAsVariables(
      others.filter((other) => !other.startsWith(`${setting.path}=`))
    )
    const text = setting.path === 'limits.maxKeyBytes' ? '99' : written
    for (const variable of setting.variables) {
      const extra = setting.path === 'http.requestTimeoutMs' ? ['http.defaultTimeoutMs=1'] : []
      const extraEnv = { [variable]: setting.path === 'limits.maxInFlightBytes' ? '9 MiB' : text }
      const config = load({ env: { ...env, ...extraEnv }, flags: { set: [...set, ...extra] } })
      const keys = setting.path.split('.')
      const leaf = keys.reduce<unknown>((group, key) => Reflect.get(Object(group), key), config)
      const changed = JSON.stringify(leaf) !== JSON.stringify(setting.default)
      assert.ok(changed || leaf === true, `${variable}=${text} changes ${setting.path}`)
    }
  }
})

test('each listener may override the TLS settings, and an incomplete set is refused', () => {
  const of = (f: string) => load({ flags: { config: 'f' }, files: { f } })
  const config = of('{tls: {cert: c, key: k, ca: a}, http: {tls: {cert: own, allowPlain: true}}}')
  assert.deepEqual(tlsSettingsOf(config, 'http'), {
    cert: 'own',
    key: 'k',
    ca: 'a',
    allowPlain: true
  })
  assert.deepEqual(tlsSettingsOf(config, 'peer'), {
    cert: 'c',
    key: 'k',
    ca: 'a',
    allowPlain: false
  })
  assert.equal(tlsSettingsOf(of('http: {tls: {cert: c, key: k}}'), 'peer').cert, null)
  assert.throws(() => of('tls: {cert: c, key: k}'), /peer\.tls\.ca .* is missing/)
  assert.throws(() => of('tls: {ca: a}'), /tls\.cert .* is missing/)
  assert.throws(() => of('peer: {tls: {cert: c, ca: a}}'), /peer\.tls\.key .* is missing/)
  assert.throws(() => of('http: {tls: {cert: c, key: k, clientAuth: true}}'), /http\.tls\.ca /)
})

test('values are normalised', () => {
  const yaml = [
    'node: {id: a.b, data: "/srv/{id}/x"}',
    'seeds: ["10.0.0.1:9801"]',
    'limits: {maxValueBytes: 1.5 KiB, minFreeDiskBytes: 0}',
    'replication: {regions: {eu: 3, us: 2}, r: local_quorum, w: 5}',
    'repair:'
  ].join('\n')
  const config = load({ flags: { config: 'f' }, files: { f: yaml } })
  assert.equal(config.node.data, '/srv/a.b/x')
  assert.equal(config.limits.maxValueBytes, 1536)
  assert.equal(config.limits.minFreeDiskBytes, 0)
  assert.deepEqual(config.replication.regions, { eu: 3, us: 2 })
  assert.equal(config.replication.r, 'local_quorum')
  assert.equal(config.repair.concurrency, 2)
})

test('a secret may come from a file, whose last newline does not count', () => {
  for (const variable of ['ANNEAL_CLUSTER_SECRET_FILE', 'ANNEAL_CLUSTER__SECRET_FILE']) {
    const config = load({ env: { [variable]: '/s' }, files: { '/s': 'two words\n' } })
    assert.equal(config.cluster.secret, 'two words')
  }
})

test('a secret that is not valid UTF-8 is refused', () => {
  const files = { '/s': Buffer.from([0x61, 0xff, 0xfe]).toString() }
  assert.throws(() => load({ env: { ANNEAL_CLUSTER_SECRET_FILE: '/s' }, files }), /UTF-8/)
  assert.throws(() => load({ env: { ANNEAL_CLUSTER_SECRET: files['/s'] } }), /UTF-8/)
})

test('the configuration is deeply frozen', () => {
  const config = load({ flags: { seeds: 'a:1' } })
  assert.throws(() => Object.assign(config.node, { id: 'other' }), TypeError)
  assert.throws(() => Reflect.apply(Array.prototype.push, config.seeds, ['b:2']), TypeError)
})

test('a region may have the name of a built-in property', () => {
  const config = load({ env: { ANNEAL_REPLICATION__REGIONS: 'constructor=3' } })
  assert.deepEqual(Object.entries(config.replication.regions ?? {}), [['constructor', 3]])
})
