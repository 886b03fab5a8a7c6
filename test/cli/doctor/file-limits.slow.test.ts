import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import type { DoctorCheck } from '../../../cli/doctor/check.ts'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { program } from '../../processes/harness/program.ts'
import { deadAddress } from '../fake-node.ts'

test('low file limits: doctor fails in a shell that allows few open files', (t) => {
  const args = [program, 'doctor', '--json', '--data', temporaryTarget(t), '--node', deadAddress]
  const doctor = (limit: number): DoctorCheck | undefined => {
    const command = ['-c', `ulimit -n ${limit} && exec "$0" "$@"`, process.execPath, ...args]
    const { stdout, stderr } = spawnSync('bash', command, { encoding: 'utf8' })
    assert.notEqual(stdout, '', stderr)
    return JSON.parse(stdout).checks.find(({ name }: DoctorCheck) => name === 'open files')
  }
  const low = doctor(512)
  assert.equal(low?.outcome, 'fail')
  assert.match(low?.finding ?? '', /up to 512/)
  assert.match(low?.advice ?? '', /ulimit -n/)
  assert.equal(doctor(4096)?.outcome, 'warn')
})
