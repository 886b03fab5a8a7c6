import { lookup } from 'node:dns/promises'
import { createConnection } from 'node:net'
import { type Address, formatAddress } from '../../server/config/address.ts'
import { CliExit, exitCodes } from './exit.ts'

/** An address that is going to be listened on. */
export interface PlannedAddress extends Address {
  /** What it is for, in words: `HTTP of n1`. */
  readonly purpose: string
}

/** Errors: CliExit that names every address of the list that something else uses already, and says what to do. */
export async function requireFree(
  addresses: readonly PlannedAddress[],
  advice: string
): Promise<void> {
  const failures = await Promise.all(
    addresses.map(async ({ purpose, ...address }) => {
      const code = await tryToBind(address)
      if (code === null) return []
      const reason = reasons.get(code) ?? `cannot be listened on (${code})`
      return [`${formatAddress(address)} ${reason}, needed for ${purpose}`]
    })
  )
  const taken = failures.flat()
  if (taken.length === 0) return
  const separator = taken.length === 1 ? '; ' : '\n        '
  throw new CliExit(exitCodes.failed, [...taken, advice].join(separator))
}

const reasons: ReadonlyMap<string, string> = new Map([
  ['EADDRINUSE', 'is in use'],
  ['EADDRNOTAVAIL', 'is not available on this machine'],
  ['EACCES', 'may only be listened on with more rights']
])

/** Where the connection leads that an address is bound for; it is given up before anybody could answer. */
const nowhere = 1

/**
 * Null where the port is free, else the code of the error. The address is bound and not listened on: clients that look for
 * a node which is about to start would be let in for a moment, and their connections reset, with a write on them perhaps.
 */
async function tryToBind({ host, port }: Address): Promise<string | null> {
  try {
    const { address } = await lookup(host)
    return await new Promise((resolve) => {
      let code: string | null = null
      const local = { localAddress: address, localPort: port }
      const socket = createConnection({ host: address, port: nowhere, ...local })
      // By then it is bound.
      socket.once('connectionAttempt', () => process.nextTick(() => socket.destroy()))
      socket.once('error', (error: NodeJS.ErrnoException) => {
        if (error.syscall === 'bind') code = error.code ?? error.message
      })
      socket.once('close', () => resolve(code))
    })
  } catch (thrown) {
    return thrown instanceof Error && 'code' in thrown ? String(thrown.code) : String(thrown)
  }
}
