import type { Member } from '../../ring/member.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { refuseChange } from '../../ring/membership/region-steps.ts'
import { isPresent } from '../cluster/cluster-state.ts'
import { formatAddress, parseAddress, portMax } from '../config/address.ts'

/**
 * Returns the records that change when nodes or hosts get new peer addresses.
 *
 * Errors: `impossible_change` if a node is unknown, removed or running, or if a running node has its new address.
 */
export function movedRecords(
  records: ReadonlyMap<string, Member>,
  addresses: ReadonlyMap<string, string>,
  isRunning: (id: string) => boolean
): Member[] {
  const hosts = new HostNames(records.values())
  const running = [...records.values()].filter(({ id }) => isRunning(id))
  return [...addresses].flatMap(([name, address]) => {
    const named = hosts.idsOf(name).flatMap((id) => records.get(id) ?? [])
    const moving = named.some(isPresent) ? named.filter(isPresent) : named.slice(0, 1)
    const [first] = moving
    if (first === undefined) refuse(name, 'the cluster has no such node; check the id')
    if (first.state === 'removed') refuse(name, 'it was removed, and its id cannot return')
    return moving.flatMap((record) => {
      const peer = record === first ? address : followerAddress(record, first, address)
      if (record.peer === peer) return []
      if (isRunning(record.id)) refuse(record.id, `it is running at ${record.peer}; stop it first`)
      const occupant = running.find((member) => member.peer === peer)
      if (occupant !== undefined)
        refuse(record.id, `node ${occupant.id} is running at ${peer}; check the address`)
      return [{ ...record, peer }]
    })
  })
}

/** The new address of a further process, whose port keeps its distance from the port of the first process. */
function followerAddress(record: Member, first: Member, address: string): string {
  const advice = `move each process by itself, the first as ${first.id}.1`
  if (record.peer === '' || first.peer === '') refuse(record.id, `its port is unknown; ${advice}`)
  const distance = parseAddress(record.peer).port - parseAddress(first.peer).port
  const { host, port } = parseAddress(address)
  if (distance === 0 || port + distance < 1 || port + distance > portMax)
    refuse(record.id, `it cannot have the port ${port + distance}; ${advice}`)
  return formatAddress({ host, port: port + distance })
}

function refuse(name: string, problem: string): never {
  refuseChange(`cannot move node ${name}: ${problem}`)
}
