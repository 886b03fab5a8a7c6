import { ADDRCONFIG } from 'node:dns'
import { lookup } from 'node:dns/promises'
import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js'
import { LRUCache } from 'lru-cache'
import { metadataMembersMax } from '../../../core/limits.ts'
import type { Transport } from '../../../core/ports.ts'
import { systemClock, systemTimers } from '../../process/system-ports.ts'
import { GrpcClientConnection } from './dial.ts'
import { GrpcListener, type ListenerOptions } from './listener.ts'
import { type LookUp, NameTable } from './name-table.ts'

interface GrpcTransportOptions extends ListenerOptions {
  /** Default: the resolver of the operating system. */
  readonly lookUp?: LookUp
}

/** Carries calls with grpc-js. With TLS, both ends of a connection need a certificate. The handshake then checks the cluster secret. */
export function createGrpcTransport(options: GrpcTransportOptions): Transport {
  // Otherwise grpc-js copies the input of peers to stderr without limit.
  setLogVerbosity(logVerbosity.NONE)
  const names = new NameTable(options.lookUp ?? lookUpInSystem, systemClock, systemTimers)
  const failing = new LRUCache<string, true>({
    maxSize: metadataMembersMax,
    sizeCalculation: () => 1
  })
  return {
    listen: async (address, accept) => {
      const listener = new GrpcListener(accept, options)
      await listener.listen(address)
      return listener
    },
    dial: (address, channel, events) =>
      new GrpcClientConnection(address, { channel, events, names, failing, tls: options.tls }),
    noteOrigin: (address, { remote }) => names.noteOrigin(hostOf(address), hostOf(remote))
  }
}

/** Removes the port. `parseAddress` would refuse the IPv6 address of an incoming connection, which has no brackets. */
function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(':'))
}

/** Looks up a name as `net.connect` does. */
async function lookUpInSystem(name: string): Promise<readonly string[]> {
  const answers = await lookup(name, { all: true, hints: ADDRCONFIG })
  return answers.map(({ address }) => address)
}
