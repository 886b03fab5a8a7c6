import { parseAddress } from '../server/config/address.ts'
import { withAnyPorts } from '../server/process/any-port.ts'

/** Ports of 127.0.0.1 that nobody listened on a moment ago; another program could take one in between. */
export async function findFreePorts(count: number): Promise<number[]> {
  const addresses = await withAnyPorts(Array.from({ length: count }, () => '127.0.0.1:0'))
  return addresses.map((address) => parseAddress(address).port)
}
