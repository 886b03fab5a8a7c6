import { type Key, type Row, setRow } from './disk.ts'
import { verifyRows } from './ingest.ts'
import type { Node } from './node.ts'
import { phaseOf, type World } from './world.ts'

/** A row vanishes or gets earlier contents, and the node does not notice it. */
export function revertRow(world: World, node: Node, key: Key, row: Row): void {
  if (node.isUp) node.sync()
  setRow(node.disk, key, row)
  node.disk.differsFromTree = true
  if (node.fault === 'none') node.fault = 'row'
  world.activity.silentRows++
}

/** A row fails its checksum, and the node notices it. */
export function damageRow(world: World, node: Node, key: Key): void {
  if (node.isUp) node.sync()
  setRow(node.disk, key, null)
  node.disk.differsFromTree = true
  node.fault = 'disk'
  verifyRows(world, node)
  world.activity.badDisks++
}

/** Whether a fault of this node is within the promise. A minority may be faulty, but a silent fault must be the only one. */
export function mayFail(world: World, node: Node, isSilent: boolean): boolean {
  const { nodes, epoch } = world
  for (const one of nodes) {
    const hasLeft = phaseOf(epoch) === 'settled' && !world.holders().includes(one)
    if (hasLeft && (one.isGone || one.disk.state === 'unsound')) one.fault = 'none'
  }
  const others = nodes.filter((one) => one !== node)
  const faulty = others.filter(({ fault, disk }) => fault !== 'none' || disk.state === 'damaged')
  const keepsEpoch = others.some(
    (one) => !one.isGone && one.fault === 'none' && one.disk.epoch === epoch
  )
  const mustBeAlone = isSilent || faulty.some(({ fault }) => fault !== 'disk')
  const minority = Math.floor(world.replicas(0).length / 2)
  return keepsEpoch && faulty.length < (mustBeAlone ? 1 : minority)
}
