import assert from 'node:assert/strict'
import { proveEqual } from '../../bench/repair/prove-equal.ts'
import { metricsOf } from '../faults/node-admin.ts'
import { rootToken } from '../harness/root-token.ts'
import { persist, type SoakJournal } from './journal.ts'
import type { SoakCluster, SoakNode } from './soak-cluster.ts'
import type { SoakLoad } from './soak-load.ts'

const waitSeconds = 600

/** Checks the cluster after the load has ended. A check that fails is a problem, and the others still run. */
export async function runFinalChecks(
  { nodes }: SoakCluster,
  load: SoakLoad,
  journal: SoakJournal
): Promise<void> {
  const passed: string[] = []
  const check = async (what: string, run: () => Promise<string>) => {
    try {
      passed.push(`- ${what}: ${await run()}.`)
    } catch (error) {
      journal.event('problem', `${what}: ${error}`)
    }
  }
  await check('Nodes', async () => {
    for (const node of nodes) {
      await persist(waitSeconds, () => node.assertReady())
      node.isInService = true
    }
    return 'all are ready'
  })
  await check('Backups', () => persist(waitSeconds, () => checkBackups(nodes[0], load), 5000))
  await check('Replicas', async () => {
    const prove = async () => {
      const proof = await proveEqual(nodes, '', [], AbortSignal.timeout(waitSeconds * 1000))
      // Recomputing a tree also mends it, so the next attempt would not find this.
      const wrongTrees = proof.findings.filter((finding) => finding.includes('its rows'))
      for (const finding of wrongTrees) journal.event('problem', finding)
      assert.ok(proof.equal, proof.findings.join('; '))
      return `all ${proof.partitions} partitions are equal, with ${proof.rows} rows`
    }
    return persist(waitSeconds, prove, 10_000)
  })
  for (const [bucket, keys] of load.keys) {
    await check(`Bucket ${bucket}`, async () => {
      assert.ok(keys.acknowledgedWrites > 0, 'no write was acknowledged')
      return `${await keys.verify()} keys were read after ${keys.acknowledgedWrites} acknowledged writes`
    })
  }
  for (const [bucket, mirror] of load.mirrors) {
    await check(`Watch of ${bucket}`, async () => {
      await mirror.verify()
      const { events, connections, expiredCursors } = mirror.counts
      return `it has the true state after ${events} events, ${connections} connections and ${expiredCursors} expired cursors`
    })
  }
  await check('Tenant', async () => {
    const { 204: stored = 0, 429: limited = 0, 507: full = 0 } = load.tenantStatuses
    const found = `${stored} writes were stored, ${limited} were above its rate and ${full} above its quota`
    assert.ok(stored > 0 && limited > 0 && full > 0, found)
    return found
  })
  journal.event('verified', `\n${passed.join('\n')}`)
}

async function checkBackups(node: SoakNode, { traffic }: SoakLoad): Promise<string> {
  const answer = await traffic.http('POST', '/admin/backups/list', { json: {}, token: rootToken })
  const { backups, problems } = JSON.parse(answer.text)
  assert.deepEqual(problems, [])
  const age = Math.round((await metricsOf(node)).sum('anneal_backup_age_seconds'))
  const found = `the target holds ${backups.length}, and the latest is ${age} s old`
  assert.ok(backups.length >= 1 && backups.length <= 3 && age < 600, found)
  return found
}
