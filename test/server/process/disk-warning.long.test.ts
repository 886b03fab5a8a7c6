import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { appendFile, mkdtemp, rm, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { DoctorCheck } from '../../../cli/doctor/check.ts'
import { showSize } from '../../../core/wording.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { send } from '../../support/http-request.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'

const run = promisify(execFile)
const mebi = 1024 * 1024
const diskBytes = 200 * mebi
const skip =
  process.getuid?.() === 0 ? false : 'NOT TESTED: a small disk can only be mounted by root'

for (const [limit, minFreeBytes, set] of [
  ['the default limit', diskBytes / 2, []],
  ['a configured limit', 140 * mebi, [`limits.minFreeDiskBytes=${140 * mebi}`]]
] as const) {
  test(`a disk that fills up is named well before it reaches ${limit}`, { skip }, async (t) => {
    const disk = await mkdtemp(join(tmpdir(), 'anneal-disk-'))
    await run('mount', ['-t', 'tmpfs', '-o', `size=${diskBytes}`, 'tmpfs', disk])
    const [http, peer] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    assert.ok(http && peer)
    const data = join(disk, 'n1')
    const node = new ServerProcess({ id: 'n1', data, http, peer, seeds: [], set: [...set] })
    t.after(async () => {
      await node.end('SIGKILL')
      await run('umount', ['-l', disk])
      await rm(disk, { recursive: true })
    })
    await node.start()

    const metric = async (name: string) =>
      parseMetrics((await send(node.url, 'GET', '/metrics')).text).samples.get(name) ?? NaN
    /** Fills the disk until this much is free, and returns what an operator and a client then see. */
    const observeAt = async (freeBytes: number) => {
      const { bavail, bsize } = await statfs(disk)
      await appendFile(join(disk, 'ballast'), Buffer.alloc(bavail * bsize - freeBytes))
      while ((await metric('anneal_disk_free_bytes')) > freeBytes + mebi) await sleep(100)
      const { stdout } = await runAnneal(['doctor', '--json', '--node', node.url])
      const { checks }: { checks: DoctorCheck[] } = JSON.parse(String(stdout))
      const { outcome, finding = '' } = checks.find(({ name }) => name === 'disks') ?? {}
      const alerts = freeBytes < (await metric('anneal_disk_free_warning_bytes'))
      const { status } = await send(node.url, 'PUT', '/kv/b/k', { body: 'v' })
      return { seen: [outcome, alerts, status], finding }
    }

    assert.deepEqual((await observeAt(minFreeBytes + 40 * mebi)).seen, ['ok', false, 204])
    const { seen, finding } = await observeAt(minFreeBytes + 25 * mebi)
    assert.deepEqual(seen, ['warn', true, 204])
    assert.ok(finding.endsWith(`refuses values below ${showSize(minFreeBytes)}`), finding)
    assert.deepEqual((await observeAt(minFreeBytes - 5 * mebi)).seen, ['fail', true, 507])
  })
}
