import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { after, before, describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { program } from '../house/program.ts'
import { ClusterProcess } from '../support/cluster-process.ts'
import { describe as describeAnswer, jsonOf, send, sendJson } from '../support/http-request.ts'
import type { ServerProcess } from '../support/server-process.ts'
import { lacksRelease, previousRelease, programOf } from './previous-release.ts'

const skip = lacksRelease(previousRelease)

// With names of this length, all buckets together take 60 KiB.
const names = Array.from({ length: 60 }, (_, i) => `${i}-`.padEnd(1000, 'x'))

describe(`a cluster in which some nodes run ${previousRelease.name}`, {
  skip
}, () => {
  let cluster: ClusterProcess
  const expected = new Map<string, object>()

  before(async () => {
    cluster = await ClusterProcess.start({ nodes: 3, program: await programOf(previousRelease) })
  })

  after(() => cluster?.stop())

  async function setBucket(node: ServerProcess, name: string, ttl: number): Promise<void> {
    const answer = await sendJson(node.url, 'PUT', `/buckets/${name}`, { ttl })
    assert.equal(answer.status, 200, describeAnswer(answer))
    expected.set(name, jsonOf(answer))
  }

  async function reset(node: ServerProcess, name: string): Promise<void> {
    assert.equal((await send(node.url, 'DELETE', `/buckets/${name}`)).status, 204)
    expected.delete(name)
  }

  async function allAgree(): Promise<void> {
    for (const node of cluster.nodes) {
      await node.until('has the buckets as they were set last', async () => {
        const { buckets } = jsonOf<{ buckets: { bucket: string }[] }>(
          await send(node.url, 'GET', '/buckets')
        )
        const shown = new Map(buckets.map((bucket) => [bucket.bucket, bucket]))
        return (
          shown.size === expected.size &&
          [...expected].every(
            ([name, one]) => JSON.stringify(shown.get(name)) === JSON.stringify(one)
          )
        )
      })
    }
  }

  /** Measures the network and disk writes of all nodes. */
  async function bytesPerSecond(): Promise<number> {
    const sum = async () => {
      const counts = cluster.nodes.map(async ({ pid }) =>
        Number(/wchar: (\d+)/.exec(await readFile(`/proc/${pid}/io`, 'utf8'))?.[1])
      )
      return (await Promise.all(counts)).reduce((all, one) => all + one, 0)
    }
    const [before, startedMs] = [await sum(), performance.now()]
    await sleep(3000)
    return ((await sum()) - before) / ((performance.now() - startedMs) / 1000)
  }

  test('agrees on the bucket settings, and then stops sending them', async (t) => {
    for (const [i, name] of names.entries()) await setBucket(cluster.node(1 + (i % 3)), name, 60)
    for (const upgraded of cluster.nodes) {
      assert.equal(await upgraded.end('SIGTERM'), 0, upgraded.lastLines())
      upgraded.program = program
      const stays = cluster.nodes.filter((node) => node !== upgraded)
      // The node must learn these changes when it returns.
      await setBucket(stays[0] as ServerProcess, names[1] as string, 100)
      await reset(stays[1] as ServerProcess, names[2] as string)
      await upgraded.start()
      await cluster.settled()
      await allAgree()
      for (const [i, node] of cluster.nodes.entries()) {
        await setBucket(node, names[i + 3] as string, 1000 + i)
        await reset(node, names[i + 7] as string)
        await setBucket(node, names[2] as string, 10 + i)
      }
      await allAgree()
      if (process.platform !== 'linux') continue
      // Nodes whose digests never match would send all buckets with every heartbeat.
      await upgraded.until('is quiet, as the others are', async () => {
        const bytes = await bytesPerSecond()
        t.diagnostic(`${upgraded.id} upgraded: ${Math.round(bytes)} bytes a second`)
        return bytes < 20_000
      })
    }
  })
})
