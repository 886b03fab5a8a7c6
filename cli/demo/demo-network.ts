import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { parseAddress } from '../../server/config/address.ts'
import type { NodeProcess } from './node-process.ts'
import { type LinkFault, PeerProxy } from './peer-proxy.ts'

/** The network between the nodes of a demo, which runs through the demo's own process. */
export class DemoNetwork {
  readonly #proxy = new PeerProxy()
  /** By the address that a node advertises, the one at which it listens. */
  readonly #inner = new Map<string, string>()
  readonly #faults = new Map<NodeProcess, { fault: LinkFault; pidOf: () => number }>()

  /** Listens at the peer addresses of the nodes, and chooses a free port behind each. */
  async open(addresses: readonly string[]): Promise<void> {
    // All probes listen at once, so that they get different ports.
    const probes = addresses.map((address) => ({
      address,
      server: createServer().listen(0, '127.0.0.1')
    }))
    await Promise.all(probes.map(({ server }) => once(server, 'listening')))
    try {
      for (const { address, server } of probes) {
        const { port } = server.address() as AddressInfo
        this.#inner.set(address, `127.0.0.1:${port}`)
        await this.#proxy.forward(parseAddress(address).port, port)
      }
    } finally {
      for (const { server } of probes) server.close()
    }
  }

  close(): void {
    this.#proxy[Symbol.dispose]()
  }

  /** Returns the address at which the node with this peer address must listen. */
  innerAddressOf(address: string): string {
    return this.#inner.get(address) ?? address
  }

  /** The nodes that are cut off or slow. */
  get faulty(): NodeProcess[] {
    return [...this.#faults.keys()]
  }

  isCut(node: NodeProcess): boolean {
    return this.#faults.get(node)?.fault.kind === 'cut'
  }

  /** Replaces the fault of a node. Null ends it. */
  setFault(node: NodeProcess, fault: LinkFault | null): void {
    const pidOf = this.#faults.get(node)?.pidOf ?? (() => node.pid)
    if (fault === null) this.#faults.delete(node)
    else this.#faults.set(node, { fault, pidOf })
    this.#proxy.setFault(pidOf, fault)
  }
}
