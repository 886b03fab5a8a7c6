import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { AnnealClient } from '../../client/index.ts'
import { sum } from '../../core/lists.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { send } from '../support/http-request.ts'
import { read } from '../support/repair-calls.ts'

const clients = 16
const opening = 1000
const accountsOf = (count: number) => Array.from({ length: count }, (_, i) => `account-${i}`)

async function openBank(t: TestContext, accounts: readonly string[]) {
  const cluster = await ClusterProcess.start({ partitions: 32 })
  t.after(() => cluster.stop())
  const connect = () => new AnnealClient({ nodes: cluster.urls }).consistentBucket<number>('bank')
  const bank = connect()
  for (const account of accounts) await bank.put(account, opening)
  return { cluster, bank, connect }
}

type Bank = Awaited<ReturnType<typeof openBank>>['bank']

function transfer(bank: Bank, from: string, to: string, amount: number): Promise<void> {
  return bank.transaction(async (tx) => {
    const [source, target] = await tx.getMany([from, to])
    assert.ok(source && target)
    tx.put(from, source.value - amount)
    tx.put(to, target.value + amount)
  })
}

function balancesOf(bank: Bank, accounts: readonly string[]) {
  return bank.transaction(async (tx) =>
    (await tx.getMany(accounts)).map((one) => one?.value ?? NaN)
  )
}

/** Two different accounts, which depend only on the number. */
function pairOf(number: number, count: number): [number, number] {
  const from = (number * 7919) % count
  return [from, (from + 1 + (Math.floor(number / count) % (count - 1))) % count]
}

// Beside other clusters, two cores make about ten transfers a second. Each call keeps the client's own time limit.
test('transfers keep the total while nodes are killed and frozen, and no call fails', {
  timeout: 1_800_000
}, async (t) => {
  const [accounts, transfers] = [accountsOf(16), 5000]
  const { cluster, bank, connect } = await openBank(t, accounts)
  const expected = accounts.map(() => opening)
  const counts = { begun: 0, snapshots: 0, faults: 0, longestMs: 0 }
  const isOver = () => counts.begun >= transfers
  const timed = async <T>(call: Promise<T>) => {
    const startMs = performance.now()
    const result = await call
    counts.longestMs = Math.max(counts.longestMs, Math.round(performance.now() - startMs))
    return result
  }
  const work = async (own: Bank) => {
    while (!isOver()) {
      const [from, to] = pairOf(counts.begun++, accounts.length)
      const amount = 1 + (counts.begun % 9)
      await timed(transfer(own, `account-${from}`, `account-${to}`, amount))
      expected[from] = Number(expected[from]) - amount
      expected[to] = Number(expected[to]) + amount
    }
  }
  const audit = async () => {
    for (; !isOver(); counts.snapshots++) {
      const balances = await timed(balancesOf(bank, accounts))
      assert.equal(sum(balances), opening * accounts.length)
    }
  }
  const strike = async () => {
    for (; !isOver(); counts.faults++) {
      await sleep(3000)
      const node = cluster.node(1 + (counts.faults % 3))
      const isKilled = counts.faults % 2 === 0
      await (isKilled ? node.end('SIGKILL') : node.freeze())
      await sleep(4000)
      if (isKilled) await node.start()
      else node.signal('SIGCONT')
      await cluster.settled()
    }
  }
  const all = [...Array.from({ length: clients }, () => work(connect())), audit(), strike()]
  try {
    await Promise.all(all)
  } finally {
    counts.begun = transfers
    await Promise.allSettled(all)
  }
  t.diagnostic(JSON.stringify(counts))
  assert.deepEqual(await balancesOf(bank, accounts), expected)
  assert.ok(counts.faults >= 2 && counts.snapshots > 0, 'a node was killed and one was frozen')
})

test('every client makes progress under contention on two keys', async (t) => {
  const accounts = accountsOf(2)
  const { bank, connect } = await openBank(t, accounts)
  const done = Array.from({ length: clients }, () => 0)
  // Every client keeps competing until the slowest has had its share.
  const work = async (own: Bank, i: number) => {
    while (Math.min(...done) < 3) {
      await transfer(own, 'account-0', 'account-1', 1)
      done[i] = Number(done[i]) + 1
    }
  }
  await Promise.all(done.map((_, i) => work(connect(), i)))
  t.diagnostic(done.join(' '))
  assert.deepEqual(await balancesOf(bank, accounts), [opening - sum(done), opening + sum(done)])
})

test('the intents of dead clients and a dead node are resolved, and a watcher gets the true state', async (t) => {
  const keys = accountsOf(48)
  const { cluster, bank } = await openBank(t, keys)
  const [victim, survivor] = [cluster.node(1), cluster.node(2)]
  const watched = new Map<string, number>()
  const watching = new AbortController()
  const watcher = new AnnealClient({ nodes: [survivor.url], ringAware: false })
  const watch = async () => {
    const { signal } = watching
    for await (const change of watcher.consistentBucket<number>('bank').watch({ signal }))
      if (change.type === 'put') watched.set(change.key, change.value)
  }
  const watchEnded = watch().catch((thrown) => assert.ok(watching.signal.aborted, thrown))
  // Each client writes one number to its own three keys, through the victim alone, until that dies.
  let commits = 0
  const work = async (own: readonly string[]) => {
    for (let number = 1; ; number++, commits++) {
      const ops = own.map((key) => ({ op: 'put', key, value: btoa(String(number)) }))
      await send(victim.url, 'POST', '/atomic/bank', { body: JSON.stringify({ ops }) })
    }
  }
  const groups = Array.from({ length: clients }, (_, i) => keys.slice(3 * i, 3 * i + 3))
  const working = Promise.allSettled(groups.map(work))
  await victim.until('commits', () => commits >= 100)
  await victim.end('SIGKILL')
  await working

  type Inspected = { replicas: { versions?: { intent?: unknown }[] }[] }
  const isLocked = async (key: string) =>
    (await read<Inspected>(survivor, `/admin/keys/bank/${key}`)).replicas.some(
      ({ versions }) => versions?.[0]?.intent !== undefined
    )
  const isFree = async () => !(await Promise.all(keys.map(isLocked))).includes(true)
  await survivor.until('has no intent left', isFree, 60)
  const values = await balancesOf(bank, keys)
  for (const [i] of groups.entries()) assert.equal(new Set(values.slice(3 * i, 3 * i + 3)).size, 1)
  await survivor.until('has told the watcher', () =>
    keys.every((key, i) => watched.get(key) === values[i])
  )
  watching.abort()
  await watchEnded
  const metrics = await Promise.all(
    cluster.others(victim).map(({ url }) => send(url, 'GET', '/metrics'))
  )
  assert.match(metrics.map(({ text }) => text).join(), /^anneal_atomic_abandoned_total [1-9]/m)
})
