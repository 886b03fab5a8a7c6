import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { createConnection } from 'node:net'
import { codeOf } from '../../core/errors.ts'
import { type Address, formatAddress, parseAddress } from '../../server/config/address.ts'
import { failedExit } from './exit.ts'

/** An address as `host:port`, and what it is needed for, such as `HTTP of n1`. The error message quotes both. */
export type PlannedAddress = readonly [address: string, purpose: string]

/** Throws a CliExit that lists every address that cannot be bound. */
export async function requireFree(
  addresses: readonly PlannedAddress[],
  advice: string
): Promise<void> {
  const failures = await Promise.all(
    addresses.map(async ([written, purpose]) => {
      const address = parseAddress(written)
      const code = await bindErrorOf(address)
      if (code === null) return []
      const reason = reasons[code] ?? `cannot be listened on (${code})`
      return [`${formatAddress(address)} ${reason}, needed for ${purpose}`]
    })
  )
  const taken = failures.flat()
  if (taken.length === 0) return
  const separator = taken.length === 1 ? '; ' : '\n        '
  throw failedExit([...taken, advice].join(separator))
}

const reasons: Readonly<Record<string, string>> = {
  EADDRINUSE: 'is in use',
  EADDRNOTAVAIL: 'is not available on this machine',
  EACCES: 'requires more privileges'
}

/** The destination port of the probe. The connection is closed before it is established. */
const probePort = 1

/**
 * Returns the code of the error from binding an address, or null if the address is free. It binds without listening: a
 * listener would briefly accept clients of the starting node and reset their connections, perhaps in the middle of a write.
 */
async function bindErrorOf({ host, port }: Address): Promise<string | null> {
  try {
    const { address } = await lookup(host)
    const socket = createConnection({
      host: address,
      port: probePort,
      localAddress: address,
      localPort: port
    })
    // The socket is bound by the next tick.
    socket.once('connectionAttempt', () => process.nextTick(() => socket.destroy()))
    await once(socket, 'close').catch((error: NodeJS.ErrnoException) => {
      if (error.syscall === 'bind') throw error
    })
    return null
  } catch (thrown) {
    return codeOf(thrown) || String(thrown)
  }
}
