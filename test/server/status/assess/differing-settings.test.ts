import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../../server/config/load-config.ts'
import { settingsByPath, sharedSettingsOf } from '../../../../server/config/settings.ts'
import { describeCluster } from '../../../../server/status/describe-cluster.ts'
import { fakeView } from '../fake-view.ts'

function memberWith(...set: string[]) {
  const config = loadConfig({ flags: { set }, env: {}, readFile: () => '' })
  return { facts: { settings: sharedSettingsOf(config) } }
}

test('the status warns of settings that differ between members and should not', () => {
  const { findings, health } = describeCluster(
    fakeView([
      memberWith('log.level=debug', 'storage.memory=1 GiB'),
      memberWith('readRepair.mode=off'),
      memberWith('limits.maxValueBytes=4 MiB')
    ])
  ).overview
  assert.deepEqual(
    findings.filter(({ kind }) => kind === 'settings').map(({ text }) => text),
    [
      'readRepair.mode differs between members: async on n1 and n3; off on n2',
      'limits.maxValueBytes differs between members: 1 MiB on n1 and n2; 4 MiB on n3'
    ]
  )
  assert.equal(health.state, 'healthy')
})

test('the members compare only settings that exist and are no secrets', () => {
  for (const { name } of memberWith().facts.settings) {
    assert.ok(settingsByPath.has(name), name)
    assert.equal(settingsByPath.get(name)?.secret, undefined, name)
  }
})
