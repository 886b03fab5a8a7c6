import type { RingStatus } from '../client/index.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import { printable, table } from './common/format.ts'

export function registerRing(program: CliCommand): void {
  addCommand(program, 'ring', {
    summary: 'show partitions, their replicas and the balance',
    examples: ['ring']
  }).clusterAction(async ({ client, print }) => {
    const ring = await client.ring()
    const balance = balanceOf(ring)
    await print({ ...ring, balance }, () => {
      const partitions = ring.partitions.map(({ id, replicas, pending }) => {
        const [owner = '-', ...others] = replicas
        return [`${id}`, owner, others.join(' ') || '-', pending.join(' ')].map(printable)
      })
      const nodes = balance.map(({ node, owned, held, pending, ownedPercent }) =>
        [node, `${owned}`, `${ownedPercent}%`, `${held}`, `${pending || ''}`].map(printable)
      )
      return [
        table(['partition', 'owner', 'further replicas', 'moving to'], partitions),
        `\nring ${ring.epoch}, ${ring.partitions.length} partitions\n\n`,
        table(['node', 'owns', 'share', 'holds', 'receiving'], nodes)
      ].join('')
    })
  })
}

function balanceOf({ partitions }: RingStatus) {
  const nodes = new Set(partitions.flatMap(({ replicas, pending }) => [...replicas, ...pending]))
  return [...nodes].sort().map((node) => {
    const owned = partitions.filter(({ replicas }) => replicas[0] === node).length
    const held = partitions.filter(({ replicas }) => replicas.includes(node)).length
    const pending = partitions.filter((partition) => partition.pending.includes(node)).length
    const ownedPercent = Math.round((owned / partitions.length) * 1000) / 10
    return { node, owned, held, pending, ownedPercent }
  })
}
