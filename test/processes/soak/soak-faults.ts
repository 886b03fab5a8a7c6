import { rm } from 'node:fs/promises'
import { rest, type SoakJournal } from './journal.ts'
import type { SoakCluster, SoakNode } from './soak-cluster.ts'

const faults = {
  kill: (node: SoakNode) => node.end('SIGKILL'),
  pause: (node: SoakNode) => node.signal('SIGSTOP'),
  restart: (node: SoakNode) => node.end('SIGTERM'),
  async wipe(node: SoakNode) {
    await node.end('SIGKILL')
    await rm(node.data, { recursive: true, force: true, maxRetries: 5 })
  }
}
const order = ['kill', 'pause', 'restart', 'wipe'] as const

/** Disturbs the second or third node once in each interval, until `end` aborts. All nodes run when it resolves. */
export async function injectSoakFaults(
  { nodes: [steady, second, third] }: SoakCluster,
  intervalSeconds: number,
  journal: SoakJournal,
  end: AbortSignal
): Promise<void> {
  const downMs = Math.min(20, intervalSeconds / 5) * 1000
  for (let turn = 0; ; turn++) {
    await rest(((turn + 0.5) * intervalSeconds - journal.seconds) * 1000, end)
    const health = await awaitHealth(steady, intervalSeconds / 2, end)
    if (end.aborted) return
    if (health !== null)
      journal.event('note', `the cluster is not healthy before a fault: ${health}`)
    // Over eight turns, each of the two nodes gets each fault.
    const node = (turn + Math.floor(turn / order.length)) % 2 === 0 ? second : third
    const planned = order[turn % order.length] ?? 'kill'
    // A lost disk is promised to be safe only while the other copies are whole.
    const name = planned === 'wipe' && health !== null ? 'kill' : planned
    journal.event('fault', `${name} ${node.id}`)
    node.isDisturbed = true
    // The clients notice a second late, so some of their requests meet the fault.
    const noticed = rest(1000, end).then(() => {
      node.isInService = false
    })
    try {
      await faults[name](node)
    } catch (error) {
      journal.event('note', `the fault has failed: ${error}`)
    }
    await noticed
    await rest(downMs, end)
    node.signal('SIGCONT')
    node.start()
    while (!node.isInService && !end.aborted) {
      await rest(1000, end)
      node.isInService = await node.assertReady().then(
        () => true,
        () => false
      )
    }
    node.isDisturbed = false
    if (node.isInService) journal.event('note', `${node.id} serves again`)
  }
}

/** Returns null once the cluster is healthy, or its last state after `seconds`. */
async function awaitHealth(node: SoakNode, seconds: number, end: AbortSignal) {
  const deadline = performance.now() + seconds * 1000
  for (;;) {
    const health = await node.client.status().then(({ overview }) => overview?.health, String)
    if (typeof health === 'object' && health.state === 'healthy') return null
    if (end.aborted || performance.now() > deadline)
      return `${JSON.stringify(health)}`.slice(0, 500)
    await rest(3000, end)
  }
}
