import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root, version } from '../../../deploy/release/manifest.ts'

/** The places that repeat the version. The command, the image and the OpenAPI document read it from `package.json`. */
const places: readonly (readonly [string, RegExp])[] = [
  ['package-lock.json', /"version": "(.+)"/],
  ['package-lock.json', /"name": "anneal-client",\s+"version": "(.+)"/],
  ['client/package.json', /"version": "(.+)"/],
  ['client/python/pyproject.toml', /^version = "(.+)"/m],
  ['deploy/helm/anneal/Chart.yaml', /^version: (.+)/m],
  ['deploy/helm/anneal/Chart.yaml', /^appVersion: (.+)/m],
  ['CHANGELOG.md', /^## (\d\S+)/m]
]

test('the clients, the chart and the changelog have the version of the server', () => {
  for (const [file, pattern] of places) {
    const found = pattern.exec(readFileSync(join(root, file), 'utf8'))?.[1]
    assert.equal(found, version, `${file} has ${found}, but package.json has ${version}`)
  }
})
