import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { type DoctorCheck, exitCodeFor } from '../../../cli/doctor/check.ts'
import { checkMachine, type MachineProbes } from '../../../cli/doctor/check-machine.ts'
import { startDescribedCluster } from '../described-cluster.ts'
import { deadAddress } from '../fake-node.ts'
import { type Outcome, run } from '../fake-terminal.ts'

const gibi = 1024 ** 3

function checksOf(outcome: Outcome): ReadonlyMap<string, DoctorCheck> {
  const { checks } = JSON.parse(outcome.stdout)
  return new Map(checks.map((check: DoctorCheck) => [check.name, check]))
}

function temporaryDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'anneal-doctor-test-'))
  t.after(() => rmSync(directory, { recursive: true }))
  return directory
}

test('doctor checks the machine and the cluster, and leaves no file behind', async (t) => {
  const directory = temporaryDirectory(t)
  const cluster = await startDescribedCluster(t, [{}, {}])
  const args = ['doctor', '--data', directory, '--node', cluster.url]
  const checks = checksOf(await run([...args, '--json']))
  assert.deepEqual(
    // Only some file systems have a device with a read-ahead.
    [...checks.keys()].filter((name) => name !== 'read-ahead'),
    [
      ...['Node.js', 'open files', 'free disk', 'fsync'],
      ...[
        'availability',
        'votes',
        'reachability',
        'speed',
        'members',
        'identity',
        'versions',
        'settings',
        'clocks',
        'disks',
        'open files of nodes',
        'sizing',
        'damage'
      ],
      ...['quarantine', 'certificates', 'transitions'],
      ...['replicas', 'repair age', 'repair', 'hints'],
      ...['copies', 'quorums', 'quotas', 'costly keys', 'processes', 'transactions'],
      ...['redis refusals', 'backups']
    ]
  )
  for (const check of checks.values()) {
    if (check.isAboutCluster) assert.equal(check.outcome, 'ok', JSON.stringify(check))
  }
  assert.match(checks.get('fsync')?.finding ?? '', /median [0-9.]+ ms/)
  assert.deepEqual(readdirSync(directory), [])
  const brief = await run(args)
  assert.doesNotMatch(brief.stdout, /^ok |reachability/m)
  assert.match(brief.stdout, RegExp(`^\\d+ of ${checks.size} checks have passed\\. Add --all`, 'm'))
  const screen = await run([...args, '--all'])
  assert.match(screen.stdout, /ok +reachability +2 of 2 members answer/)
  assert.match(screen.stdout, /ok +disks +50\.0 GiB or more free on every node/)
})

/** Probes of a healthy machine, with overrides. */
const probes = (given: Partial<MachineProbes>): MachineProbes => ({
  space: async () => ({ free: 50 * gibi, size: 100 * gibi }),
  sync: async () => {},
  nowMs: () => 0,
  readAhead: async () => null,
  ...given
})

test('a large read-ahead is a warning with advice', async (t) => {
  const found = { device: '/dev/sda', kibibytes: 512, isLarge: true, advice: 'lower it' }
  const checks = await checkMachine(temporaryDirectory(t), probes({ readAhead: async () => found }))
  const { outcome, finding, advice } = checks.find(({ name }) => name === 'read-ahead') ?? {}
  assert.deepEqual([outcome, finding, advice], ['warn', '512 KiB on /dev/sda', 'lower it'])
})

test('full local disk: a warning near the limit, a failure below it', async (t) => {
  const directory = temporaryDirectory(t)
  const disk = async (free: number) => {
    const checks = await checkMachine(
      directory,
      probes({ space: async () => ({ free, size: 100 * gibi }) })
    )
    return checks.find(({ name }) => name === 'free disk')
  }
  assert.equal((await disk(50 * gibi))?.outcome, 'ok')
  assert.equal((await disk(10 * gibi))?.outcome, 'warn')
  const full = await disk(0.1 * gibi)
  assert.equal(full?.outcome, 'fail')
  assert.match(full?.advice ?? '', /^free space .* refuses values below limits\.minFreeDiskBytes/)
})

test('slow fsync: the median decides between a warning and a failure', async (t) => {
  const directory = temporaryDirectory(t)
  const fsync = async (ms: number) => {
    let nowMs = 0
    const sync = async () => {
      nowMs += ms
    }
    const checks = await checkMachine(directory, probes({ sync, nowMs: () => nowMs }))
    return checks.find(({ name }) => name === 'fsync')
  }
  assert.equal((await fsync(2))?.outcome, 'ok')
  const slow = await fsync(30)
  assert.equal(slow?.outcome, 'warn')
  assert.match(slow?.finding ?? '', /median 30\.00 ms/)
  assert.match(slow?.advice ?? '', /every write waits for this/)
  assert.equal((await fsync(300))?.outcome, 'fail')
})

test('doctor exits with 1 and gives advice if the directory does not exist', async (t) => {
  const cluster = await startDescribedCluster(t, [{}])
  const args = ['doctor', '--data', '/nowhere/at/all', '--node', cluster.url]
  const outcome = await run(args)
  assert.equal(outcome.exitCode, 1)
  assert.match(outcome.stdout, /fail +fsync/)
  assert.match(outcome.stdout, /must exist and be writable; choose another directory with --data/)
})

test('findings become warnings and failures with advice, and a missing node is a failure here', async (t) => {
  const node = await startDescribedCluster(t, [
    {},
    { facts: { isDamaged: true } },
    { isDown: true }
  ])
  const checks = checksOf(await run(['doctor', '--json', '--node', node.url]))
  const wrong = [...checks.values()].filter((check) => check.isAboutCluster && check.advice !== '')
  assert.deepEqual(
    wrong.map(({ name, outcome, finding }) => `${outcome} ${name}: ${finding}`),
    ['fail reachability: n3 is down', 'warn damage: stored rows of n2 were damaged']
  )
  const unreachable = checksOf(await run(['doctor', '--json', '--node', deadAddress]))
  const unreached = unreachable.get('reachability')
  assert.deepEqual([unreached?.outcome, unreached?.isAboutCluster], ['fail', false])
})

test('a note is not called ok, keeps its advice, and does not change the exit code', async (t) => {
  const note = { severity: 'info', kind: 'quorums', text: 'r=1', advice: 'use quorum' } as const
  const node = await startDescribedCluster(t, [{}], { dangers: [note] })
  const { stdout } = await run(['doctor', '--node', node.url])
  assert.match(stdout, /^note +quorums +r=1$/m)
  assert.match(stdout, /^ {2}quorums: use quorum$/m)
  const checks = checksOf(await run(['doctor', '--json', '--node', node.url]))
  assert.equal(exitCodeFor([...checks.values()].filter((check) => check.isAboutCluster)), 0)
})

test('the exit code of doctor is 1 for this machine, else 3 for the cluster, else 0', () => {
  const check = (outcome: DoctorCheck['outcome'], isAboutCluster: boolean): DoctorCheck => {
    return { name: '', outcome, finding: '', advice: '', isAboutCluster }
  }
  assert.equal(exitCodeFor([check('ok', true), check('warn', true), check('warn', false)]), 0)
  assert.equal(exitCodeFor([check('fail', true), check('warn', false)]), 3)
  assert.equal(exitCodeFor([check('fail', true), check('fail', false)]), 1)
})
