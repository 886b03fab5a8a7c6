import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { portsInARow } from '../../processes/harness/free-ports.ts'
import { HostProcess } from '../supervisor/host-process.ts'

/** A host that has its seeds in its file, because the flag would override them. */
class ConfiguredHost extends HostProcess {
  static async create(t: TestContext, id: string, set: readonly string[] = []) {
    const directory = await mkdtemp(join(tmpdir(), 'anneal-settings-'))
    const port = await portsInARow(22)
    const host = new ConfiguredHost({
      id,
      data: join(directory, 'data'),
      http: `127.0.0.1:${port}`,
      peer: `127.0.0.1:${port + 1}`,
      seeds: [],
      set: ['cluster.partitions=8', 'cluster.foundingDelayMs=0', ...set]
    })
    host.configFile = join(directory, 'anneal.yaml')
    t.after(() => host.killAll().then(() => rm(directory, { recursive: true, force: true })))
    return host
  }

  get client(): AnnealClient {
    return new AnnealClient({ nodes: [this.url], ringAware: false, timeoutMs: 60_000 })
  }

  configure(expectedNodes: number, seeds: readonly string[]): Promise<void> {
    const settings = { cluster: { expectedNodes }, seeds }
    return writeFile(this.configFile ?? assert.fail(), JSON.stringify(settings))
  }

  async reload(expectedNodes: number, seeds: readonly string[]): Promise<void> {
    await this.configure(expectedNodes, seeds)
    this.signal('SIGHUP')
    const outcome = () => this.log.find(({ msg }) => msg.includes('reload'))
    await this.until('has reloaded', () => outcome() !== undefined)
    assert.equal(outcome()?.msg, 'reloaded the settings')
  }
}

test('a reload ends the warnings of a cluster that has grown from one node', async (t) => {
  const first = await ConfiguredHost.create(t, 'n1')
  const second = await ConfiguredHost.create(t, 'n2')
  await first.configure(1, [])
  await second.configure(0, [first.settings.peer])
  await Promise.all([first.start(), second.start()])
  await first.client.stageChange({ join: ['n2'] })
  await first.client.commitChange((await first.client.planChange()).digest, { force: true })
  const warnings = async () => {
    const { findings } = (await first.client.status()).overview ?? assert.fail()
    return findings.filter(({ kind }) => kind === 'identity')
  }
  await first.until('warns of both settings', async () => (await warnings()).length === 2)

  await first.reload(0, [first.settings.peer, second.settings.peer])
  await first.until('warns no more', async () => (await warnings()).length === 0)
})

test('the empty processes of a host follow a reload, and remain seeds of each other', async (t) => {
  const host = await ConfiguredHost.create(t, 'n1', ['node.processes=2'])
  await host.configure(3, ['127.0.0.1:1'])
  host.spawn()
  await host.until(
    'waits',
    async () => (await fetch(`${host.urlOf(2)}/livez`).catch(() => null)) !== null
  )
  await host.reload(0, [])
  await host.waitReady()
  assert.equal((await host.client.membership()).members.length, 2)
})
