import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import type { DoctorCheck } from '../../../cli/doctor/check.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'

let cluster: ClusterProcess

before(async () => {
  // Simulates a full disk by requiring more free space than exists.
  const set = ['repair.enabled=false', 'limits.minFreeDiskBytes=1TiB']
  cluster = await ClusterProcess.start({ set })
})

after(() => cluster?.stop())

async function examine(): Promise<{ exitCode: unknown; of: (name: string) => DoctorCheck }> {
  const { exitCode, stdout } = await runAnneal(['doctor', '--json', '--node', cluster.node(1).url])
  const { checks }: { checks: readonly DoctorCheck[] } = JSON.parse(stdout.toString())
  const of = (name: string) => {
    const check = checks.find((other) => other.name === name)
    assert.ok(check !== undefined, `${name} in ${stdout}`)
    return check
  }
  return { exitCode, of }
}

test('doctor finds full disks, disabled repair and a killed node in a real cluster', async () => {
  const sound = await examine()
  assert.equal(sound.of('reachability').outcome, 'ok')
  assert.equal(sound.of('versions').outcome, 'ok')
  assert.match(sound.of('access').finding, /n1 serves without tokens/)
  assert.equal(sound.of('disks').outcome, 'fail')
  assert.match(sound.of('disks').finding, /n1 .* free.*n2 .* free.*n3 .* free/)
  assert.match(sound.of('availability').finding, /have full disks\. No key can be written/)
  assert.equal(sound.of('repair').outcome, 'warn')
  assert.match(sound.of('repair').finding, /n1.*disabled/)
  assert.equal(sound.of('repair age').outcome, 'warn')
  assert.match(sound.of('repair age').finding, /16 partitions were never verified/)
  assert.equal(sound.exitCode, 3)

  await cluster.node(3).end('SIGKILL')
  const without = await examine()
  assert.equal(without.of('reachability').outcome, 'fail')
  assert.match(without.of('reachability').finding, /n3 is down/)
  assert.equal(without.exitCode, 3)
})
