import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { transportFor } from '../../../client/transport.ts'
import { latestFeatureLevel } from '../../../core/feature-level.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { tryCommand } from '../../deploy/container-command.ts'
import { PrometheusProcess } from '../../deploy/prometheus/prometheus-process.ts'
import { newAuthority, nodeTexts, writeTexts } from '../../server/tls/certificates.ts'
import { type Access, Load, type SecureNode, threeNodes } from '../../server/tls/secure-cluster.ts'
import { program as newProgram } from '../harness/program.ts'
import { rootToken } from '../harness/root-token.ts'
import { buildRelease, lacksReleases, lastRelease } from './last-release.ts'

const lacksPrometheus =
  (await tryCommand(['prometheus', '--version'])).code !== 0 && 'there is no prometheus here'

test(`a cluster of ${lastRelease.name} with tokens and TLS stays secured and scraped through an upgrade and back`, {
  skip: lacksReleases() || lacksPrometheus
}, async (t) => {
  const oldProgram = await buildRelease(lastRelease.commit, temporaryTarget(t))
  const texts = await nodeTexts(await newAuthority())
  const access: Access = { scheme: 'https', tls: { ca: texts.ca }, token: rootToken }
  const { nodes, directory, settled, stop } = await threeNodes(access)
  t.after(stop)
  const [first = assert.fail()] = nodes
  const tokenFile = join(directory, 'root-token')
  await writeFile(tokenFile, rootToken)
  const secret = 'cluster.secret=the secret of a cluster that is upgraded'
  let level = latestFeatureLevel - 1
  const start = (node: SecureNode, program: string) => {
    node.program = program
    // One node keeps the way back open.
    const hold = node === first ? [`cluster.maxFeatureLevel=${level}`] : []
    node.spawn([...node.tlsSettings, `http.auth.rootTokenFile=${tokenFile}`, secret, ...hold])
  }
  for (const node of nodes) {
    await writeTexts(node.paths, texts)
    start(node, oldProgram)
  }
  await settled()
  // The guide of the last release gave Prometheus this token.
  const scrapeFile = join(directory, 'prometheus-token')
  const limited = await first.client.createToken('prometheus', { buckets: ['no-bucket'] })
  await writeFile(scrapeFile, limited.token)
  const prometheus = await PrometheusProcess.start(
    nodes.map(({ settings }) => settings.http),
    'groups: []',
    {
      scheme: 'https',
      tls_config: { ca_file: first.paths.ca },
      authorization: { credentials_file: scrapeFile }
    }
  )
  t.after(() => prometheus.stop())
  /** Waits for a new scrape of every node, and returns how many of them have named a bucket. */
  const scraped = async () => {
    const fresh = `up == 1 and timestamp(up) > ${Date.now() / 1000}`
    await prometheus.until('scrapes all', async () => (await prometheus.query(fresh)).length === 3)
    return (await prometheus.query('count by (instance) (anneal_bucket_keys)')).length
  }
  const admin = new AnnealClient({ nodes: [first.url], tls: access.tls, token: rootToken })
  await admin.put('tenant', 'k', 'v', { w: 'all' })
  await prometheus.until('has the buckets', async () => (await scraped()) === 3)
  access.token = (await first.client.createToken('load', { role: 'write' })).token
  const load = new Load(nodes)
  t.after(() => load.stop())

  const replace = async (node: SecureNode, program: string) => {
    load.serving.delete(node)
    await load.progress()
    assert.equal(await node.end('SIGTERM'), 0)
    if (program === newProgram) {
      node.program = program
      await assert.rejects(node.start([secret]), /ended \(2\).*requires-tokens/s)
    }
    start(node, program)
    await settled()
    load.serving.add(node)
    await load.progress()
  }
  for (const [index, node] of nodes.entries()) {
    await replace(node, newProgram)
    assert.equal(await scraped(), nodes.length - 1 - index)
    assert.equal((await transportFor(access.tls)(`${node.url}/metrics`)).status, 401)
  }
  const createScraper = () => admin.createToken('scraper', { role: 'metrics' })
  await assert.rejects(createScraper(), /needs feature level/)
  await replace(first, oldProgram)
  assert.equal(await scraped(), 1)

  level = latestFeatureLevel
  await replace(first, newProgram)
  await first.until(
    'has the new level',
    async () => (await admin.status()).overview?.featureLevel === level
  )
  assert.equal(await scraped(), 0)
  await writeFile(scrapeFile, (await createScraper()).token)
  assert.equal(await scraped(), 3)
})
