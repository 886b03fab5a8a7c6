import { setTimeout as sleep } from 'node:timers/promises'
import type { AnnealClient } from '../../client/index.ts'
import { AnnealError } from '../../core/errors.ts'
import { idsOf } from '../../core/lists.ts'

/** Generous, because a busy machine is ten times slower than an idle one. */
const timeoutSeconds = 120
const pollMs = 50

/** Polls a condition until it holds. Rejects after two minutes, or with the reason of the signal. */
export async function waitFor(
  what: string,
  signal: AbortSignal | null,
  condition: () => Promise<boolean>
): Promise<void> {
  const deadline = performance.now() + timeoutSeconds * 1000
  while (!(await condition())) {
    if (performance.now() > deadline) {
      throw new AnnealError('timeout', `timed out after ${timeoutSeconds} s waiting for ${what}`)
    }
    await sleep(pollMs)
    signal?.throwIfAborted()
  }
}

/** Waits until each of the nodes considers all of them up. */
export async function waitForMembers(
  nodes: readonly { readonly id: string; readonly client: AnnealClient }[],
  signal: AbortSignal
): Promise<void> {
  for (const { id, client } of nodes) {
    await waitFor(`${id} to see ${nodes.length} nodes up`, signal, async () => {
      const { members } = (await client.status()).cluster
      const up = idsOf(members.filter((member) => member.up))
      return nodes.every((node) => up.includes(node.id))
    })
  }
}
