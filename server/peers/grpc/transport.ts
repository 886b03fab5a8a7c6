import { ADDRCONFIG } from 'node:dns'
import { lookup } from 'node:dns/promises'
import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js'
import type { Transport } from '../../../core/ports.ts'
import { systemClock, systemTimers } from '../../process/system-ports.ts'
import { dialGrpc } from './dial.ts'
import { GrpcListener } from './listener.ts'
import { NameTable } from './name-table.ts'
import type { GrpcTransportOptions } from './options.ts'

/**
 * Carries each connection as one gRPC stream on its own TCP connection. With TLS, both ends need a
 * certificate. The handshake then checks the cluster secret.
 */
export function createGrpcTransport(options: GrpcTransportOptions): Transport {
  // Otherwise grpc-js copies unauthenticated input to stderr without limit.
  setLogVerbosity(logVerbosity.NONE)
  const names = new NameTable(options.lookUp ?? lookUpInSystem, systemClock, systemTimers)
  return {
    listen: async (address, acceptor) => {
      const listener = new GrpcListener(acceptor, options)
      await listener.listen(address)
      return listener
    },
    dial: (address, channel, events) => dialGrpc(address, channel, events, names, options),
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
