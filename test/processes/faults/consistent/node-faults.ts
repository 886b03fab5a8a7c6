import { rmSync } from 'node:fs'
import { AnnealClient } from '../../../../client/index.ts'
import type { WatermarkReport } from '../../../../server/api/repair-api.ts'
import { jsonOf, send } from '../../../support/http-request.ts'
import type { Network, Path } from '../../harness/network/network.ts'
import type { ServerProcess } from '../../harness/server-process.ts'
import type { Arena } from '../arena.ts'

/** The three nodes, in a random order. */
type Victims = Readonly<Record<'a' | 'b' | 'c', ServerProcess>>

/** A fault that consistent keys must survive. The scenario starts the nodes that it leaves stopped. */
export interface Fault {
  readonly name: string
  inject(arena: Arena, victims: Victims): Promise<unknown>
}

/** Only `a` keeps the latest writes, so `b` and `c` must not serve without it. */
export const forgetfulMajority: Fault = {
  name: 'one stale, one wiped, one dead',
  async inject(arena, { a, b, c }) {
    await c.end('SIGKILL')
    await arena.pass(2500)
    await Promise.all([a.end('SIGKILL'), wipe(b)])
    // An emptied member is not ready until it has heard from both others.
    b.spawn()
    await Promise.all([b.logged(/^peer is up$/, b.log.length), c.start()])
    await arena.pass(3000)
  }
}

export const processFaults: readonly Fault[] = [
  {
    name: 'killed',
    async inject(arena, { a }) {
      await a.end('SIGKILL')
      await arena.pass(0, 3000)
    }
  },
  {
    name: 'frozen',
    async inject(arena, { a }) {
      a.signal('SIGSTOP')
      await arena.pass(1000, 6000)
      a.signal('SIGCONT')
    }
  },
  { name: 'wiped', inject: (_, { a }) => wipe(a) },
  {
    name: 'all killed, two restarted',
    async inject(arena, { a, b }) {
      await arena.cluster.killAll()
      await Promise.all([a.start(), b.start()])
      await arena.pass(2000)
    }
  },
  { name: 'replaced while running', inject: replace },
  {
    name: 'killed and replaced',
    async inject(arena, victims) {
      await Promise.all(arena.cluster.nodes.map(untilProven))
      await victims.a.end('SIGKILL')
      await replace(arena, victims)
    }
  },
  forgetfulMajority
]

export function networkFaults(network: Network): Fault[] {
  const cutting = (name: string, ...links: `${keyof Victims}>${keyof Victims}`[]): Fault => ({
    name,
    async inject(arena, victims) {
      const siteOf = (role: string | undefined) =>
        arena.cluster.placeOf(victims[role as keyof Victims])
      await network.set({ cut: links.map((link): Path => [siteOf(link[0]), siteOf(link[2])]) })
      await arena.pass(2000, 7000)
      await network.set({})
    }
  })
  return [
    cutting('cut off', 'a>b', 'a>c', 'b>a', 'c>a'),
    cutting('receives nothing', 'b>a', 'c>a'),
    cutting('one link cut', 'a>b', 'b>a')
  ]
}

async function wipe(node: ServerProcess): Promise<void> {
  await node.end('SIGKILL')
  rmSync(node.settings.data, { recursive: true })
}

/** Until a wiped disk has proofs of its own, those of the old disk can make it stop voting again, and the plan would warn. */
function untilProven(node: ServerProcess): Promise<void> {
  const report = async () =>
    jsonOf<{ watermarks: WatermarkReport }>(await send(node.url, 'GET', '/admin/repair'))
  return node.until('proven', async () => (await report()).watermarks.unproven === 0)
}

/** The commit is not forced, so the plan must see no danger. */
async function replace({ cluster }: Arena, { a, b }: Victims): Promise<void> {
  const operator = new AnnealClient({ nodes: [b.url], timeoutMs: 30_000 })
  const successor = cluster.add()
  await successor.start()
  const isSeen = async () =>
    (await operator.membership()).members.some(({ id, up }) => up && id === successor.id)
  await b.until(`seeing ${successor.id}`, isSeen)
  await operator.stageChange({ replace: { [a.id]: successor.id } })
  a.mayEnd = true
  await operator.commitChange((await operator.planChange()).digest)
  await b.until(
    'through the replacement',
    async () => (await operator.membership()).change === null
  )
  await wipe(a)
  cluster.drop(a)
}
