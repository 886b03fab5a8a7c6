import assert from 'node:assert/strict'
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { HostProcess } from '../supervisor/host-process.ts'

const secrets = ['the first secret', 'the second secret'] as const

async function scratchFile(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-settings-'))
  t.after(() => rm(directory, { recursive: true, force: true }))
  return { directory, file: join(directory, 'anneal.yaml') }
}

for (const processes of [1, 2]) {
  test(`SIGHUP reloads the log level and the pace of repair, with node.processes ${processes}`, async (t) => {
    const { file } = await scratchFile(t)
    await writeFile(file, `cluster: {secret: ${secrets[0]}}`)
    const [host] = await HostProcess.prepare(t, 1, ['replication.n=1'])
    assert.ok(host)
    host.configFile = file
    await host.run(processes)
    const urls = processes === 1 ? [host.url] : [host.urlOf(1), host.urlOf(2)]
    const reload = async (text: string, outcome: RegExp) => {
      const from = host.log.length
      const lines = () => host.log.slice(from).filter(({ msg }) => outcome.test(msg))
      await writeFile(file, text)
      host.signal('SIGHUP')
      await host.until(`logged ${outcome}`, () => lines().length === processes)
      return lines()
    }
    const assertInForce = async (failure: RegExp) => {
      for (const url of urls) {
        const client = new AnnealClient({ nodes: [url], ringAware: false, timeoutMs: 60_000 })
        const { settings, needsRestart, reloadFailure } = await client.config()
        const shown = new Map(settings.map(({ name, value, source }) => [name, [value, source]]))
        assert.deepEqual(shown.get('log.level'), ['error', `file ${file}`])
        assert.deepEqual(shown.get('readRepair.mode'), ['async', 'default'])
        assert.deepEqual(shown.get('node.id'), ['n1', 'flag --id'])
        assert.deepEqual(shown.get('cluster.secret'), ['[redacted]', `file ${file}`])
        assert.deepEqual(needsRestart, ['cluster.secret', 'readRepair.mode'])
        assert.match(String(reloadFailure), failure)
        const { background } = await client.repair()
        assert.equal(background.bytesPerSecond, 65_536 / processes)
        assert.equal(background.intervalSeconds, 7)
      }
    }

    const changed = `{cluster: {secret: ${secrets[1]}}, readRepair: {mode: sync}, log: {level: error}, repair: {maxBytesPerSecond: 64 KiB, intervalMs: 7000, latencyTargetMs: 90}}`
    const [line] = await reload(changed, /need a restart/)
    assert.deepEqual(line?.['needsRestart'], ['cluster.secret', 'readRepair.mode'])
    await assertInForce(/^null$/)

    await reload('{log: {level: debug}, readRepair: {mode: maybe}}', /cannot reload the settings/)
    await assertInForce(/"maybe" is not allowed/)
    if (processes === 2) {
      host.signalMember('n1.2', 'SIGKILL')
      const answers = () =>
        fetch(`${urls[1]}/livez`).then(
          ({ ok }) => ok,
          () => false
        )
      await host.until('has lost a process', async () => !(await answers()))
      await host.until('has restarted it', answers)
      await assertInForce(/"maybe" is not allowed/)
    }

    const shown = (await runAnneal(['config', 'show', '--node', host.url])).stdout.toString()
    assert.match(shown, /^log\.level +file \S+ +"error"$/m)
    assert.match(shown, /^readRepair\.mode has changed, and needs a restart$/m)
    assert.match(shown, /^the last reload changed nothing/m)
    assert.equal(await host.end('SIGTERM'), 0)
    assert.ok(!host.log.some(({ msg }) => msg === 'stopping'), 'info lines are no longer logged')
    for (const secret of secrets) assert.ok(!(shown + JSON.stringify(host.log)).includes(secret))
  })
}

test('`config check` fails as a start does, shows no secret, and creates nothing', async (t) => {
  const { directory, file } = await scratchFile(t)
  const node = `node: {data: ${directory}/data, http: "127.0.0.1:0", peer: "127.0.0.1:0"}\n`
  await writeFile(file, node)
  assert.equal((await runAnneal(['config', 'check', file])).exitCode, 0)
  assert.deepEqual(await readdir(directory), ['anneal.yaml'])
  for (const fault of [
    'cluster: {secret:hunter2}\ntracing: {headers: x=hunter2, endpoint: "http://a:hunter2@b"}',
    `log: {hunter2${'aB'.repeat(20)}: 1}`,
    `tls: {cert: ${file}, key: ${file}, ca: ${file}}`,
    `http: {auth: {rootTokenFile: ${directory}/missing}}`
  ]) {
    await writeFile(file, node + fault)
    const checked = await runAnneal(['config', 'check', file])
    const started = await runAnneal(['start', '--config', file])
    assert.notEqual(checked.exitCode, 0)
    assert.deepEqual([checked.exitCode, checked.stderr], [started.exitCode, started.stderr])
    assert.doesNotMatch(checked.stderr, /hunter2/)
    const { stdout } = await runAnneal(['config', 'check', file, '--json'])
    assert.equal(`anneal: ${JSON.parse(stdout.toString()).error.detail}\n`, checked.stderr)
  }
})
