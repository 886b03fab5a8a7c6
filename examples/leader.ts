/**
 * Electing a leader among several processes. Each calls `lead` with its own name. One of them works, and the others wait
 * until it returns, dies or is cut off. `work` must stop when `lock.signal` aborts.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Lock } from '../client/index.ts'
import { connect } from './anneal.ts'

const client = connect()
const locks = client.consistentBucket('locks')

async function lead(holder: string, work: (lock: Lock) => Promise<void>): Promise<void> {
  const options = { holder, ttlSeconds: 10, waitSeconds: Infinity, autoRenew: true }
  const lock = await locks.lock('leader', options)
  await work(lock).finally(() => lock.release())
}

const terms: string[] = []

async function work({ holder, signal }: Lock): Promise<void> {
  const leader = await client.get('locks', 'leader')
  terms.push(leader.kind === 'value' && leader.text() === holder ? 'begins' : 'is not named')
  await sleep(100, undefined, { signal })
  terms.push('ends')
}

await Promise.all(['ada', 'bob', 'eve'].map((name) => lead(name, work)))
console.log(terms.join(', '))
