import { PeerProxy } from '../../../cli/demo/peer-proxy.ts'
import { freePorts } from './free-ports.ts'
import type { Cure } from './illnesses.ts'

/** The demo's proxy for the connections between nodes, on free ports. */
export class DelayingProxy extends PeerProxy {
  /** Returns a new address whose connections are forwarded to `target`. Both are 127.0.0.1:PORT. */
  async forwardTo(target: string): Promise<string> {
    const [port = 0] = await freePorts(1)
    await this.forward(port, Number(target.split(':')[1]))
    return `127.0.0.1:${port}`
  }

  /** Closes the present and future connections of a process. */
  cut(pid: number): Cure {
    const pidOf = () => pid
    this.setFault(pidOf, { kind: 'cut' })
    return async () => this.setFault(pidOf, null)
  }

  /** Adds a round trip to the present and future connections of a process. */
  delay(pid: number, roundTripMs: number): Cure {
    const pidOf = () => pid
    this.setFault(pidOf, { kind: 'slow', roundTripMs })
    return async () => this.setFault(pidOf, null)
  }
}
