import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { transportFor } from '../../../client/transport.ts'
import { latestFeatureLevel } from '../../../core/feature-level.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { newAuthority, nodeTexts, writeTexts } from '../../server/tls/certificates.ts'
import { type Access, Load, type SecureNode, threeNodes } from '../../server/tls/secure-cluster.ts'
import { program as newProgram } from '../harness/program.ts'
import { rootToken } from '../harness/root-token.ts'
import { buildRelease, lacksReleases, lastRelease } from './last-release.ts'

test(`a cluster of ${lastRelease.name} with tokens and TLS stays secured through an upgrade and back`, {
  skip: lacksReleases()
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
  const start = (node: SecureNode, program: string) => {
    node.program = program
    // One node keeps the way back open.
    const hold = node === first ? [`cluster.maxFeatureLevel=${latestFeatureLevel - 1}`] : []
    node.spawn([...node.tlsSettings, `http.auth.rootTokenFile=${tokenFile}`, secret, ...hold])
  }
  for (const node of nodes) {
    await writeTexts(node.paths, texts)
    start(node, oldProgram)
  }
  await settled()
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
  for (const node of nodes) {
    await replace(node, newProgram)
    assert.equal((await transportFor(access.tls)(`${node.url}/metrics`)).status, 401)
  }
  await replace(first, oldProgram)
})
