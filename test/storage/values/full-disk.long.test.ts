import assert from 'node:assert/strict'
import { randomBytes, randomUUID } from 'node:crypto'
import { rmSync } from 'node:fs'
import { appendFile, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { put } from '../../support/kv-client.ts'
import { runCommand } from '../../support/run-command.ts'
import { assertWhole, Overwrites, smallFiles } from './overwrites.ts'

const skip = process.getuid?.() === 0 ? false : 'NOT TESTED: only root can mount a small disk'

/** A node may learn only at its next write that the disk was full. It then reopens its database, or stops and needs a start. */
async function untilAllHaveWritten(cluster: ClusterProcess): Promise<void> {
  const deadline = performance.now() + 120_000
  for (;;) {
    for (const node of cluster.nodes) if (!node.isRunning) node.spawn()
    const path = `/kv/probes/${randomUUID()}?w=all`
    if ((await put(cluster.node(1).url, path, randomBytes(5000))).status === 204) return
    assert.ok(performance.now() < deadline, cluster.nodes.map((n) => n.lastLines()).join('\n'))
    await sleep(200)
  }
}

test('every acknowledged value survives a disk that fills up under all nodes at once', {
  skip
}, async (t) => {
  const cluster = await ClusterProcess.plan({ set: [...smallFiles, 'repair.intervalMs=1000'] })
  const disk = cluster.directory
  await mkdir(disk, { recursive: true })
  await runCommand('mount', '-t', 'tmpfs', '-o', 'size=400m', 'tmpfs', disk)
  t.after(async () => {
    await cluster.killAll()
    await runCommand('umount', '-l', disk)
    await cluster.stop()
  })
  await cluster.startAll()
  const load = await Overwrites.fill(cluster, 100)
  const ballast = join(disk, 'ballast')
  const fill = () => appendFile(ballast, Buffer.alloc(400 << 20, 1))
  await load.during(async () => {
    for (let round = 0; round < 4; round++) {
      await sleep(1000)
      // The second and third fill take the space that the movers have freed.
      for (let i = 0; i < 3; i++) {
        await assert.rejects(fill(), { code: 'ENOSPC' })
        await sleep(1000)
      }
      if (round % 2 === 1) await cluster.killAll()
      const assertKept = load.expectation()
      rmSync(ballast)
      await untilAllHaveWritten(cluster)
      await cluster.ready()
      const before = load.acknowledged
      await cluster.node(1).until('takes writes again', () => load.acknowledged > before + 50)
      await assertKept(cluster.node(1))
    }
  })
  for (const node of cluster.nodes) {
    await load.expectation()(node)
    await assertWhole(node)
  }
})
