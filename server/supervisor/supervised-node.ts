import { messageOf } from '../../core/errors.ts'
import { includesMember } from '../../ring/layout.ts'
import { targetOf } from '../../ring/ring.ts'
import type { Node } from '../node/node.ts'
import type { SharedPort } from '../process/shared-port.ts'
import type { ProcessReport, ProcessStanding, SupervisorLink } from '../process/supervisor-link.ts'

/** Readiness has no event, so it is polled: often while the node is not ready, and rarely afterwards. */
const pollMs = { unready: 50, ready: 500 }

/** Reports the standing of a node to its supervisor, and opens and closes the shared ports as the supervisor orders. */
export class SupervisedNode {
  readonly #node: Node
  readonly #link: SupervisorLink
  readonly #ports: readonly SharedPort[]
  #timer: NodeJS.Timeout | undefined
  /** The steps run one after the other, because a port takes time to open and to close. */
  #steps = Promise.resolve()
  #reported = ''
  #isClosed = false

  constructor(node: Node, link: SupervisorLink, ports: readonly SharedPort[]) {
    this.#node = node
    this.#link = link
    this.#ports = ports
    link.onOrders = () => void this.update()
    if (this.#isSurplus) node.membership.driver.leaveTogether(link.assignment.surplus)
    void this.update()
  }

  /** Follows the latest orders, and reports if anything has changed. */
  update(): Promise<void> {
    this.#steps = this.#steps.then(() => this.#step())
    return this.#steps
  }

  /** Closes the shared ports, whatever the orders are. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.update()
  }

  async #step(): Promise<void> {
    clearTimeout(this.#timer)
    const isWanted = this.#link.orders.takesClients && !this.#isClosed
    await Promise.all(this.#ports.map((port) => (isWanted ? this.#open(port) : port.close())))
    const report: ProcessReport = {
      kind: 'report',
      standing: this.#standing,
      takesClients: this.#ports.every(({ isOpen }) => isOpen),
      isFinished:
        this.#node.cluster.self?.state === 'removed' ||
        (this.#isSurplus &&
          this.#node.lifecycle.servesData &&
          this.#node.membership.driver.isDispensable)
    }
    if (JSON.stringify(report) !== this.#reported) this.#link.send(report)
    this.#reported = JSON.stringify(report)
    if (this.#isClosed) return
    const delayMs = report.standing === 'unready' ? pollMs.unready : pollMs.ready
    this.#timer = setTimeout(() => void this.update(), delayMs).unref()
  }

  /** The next step tries again after a failure. */
  #open(port: SharedPort): Promise<void> {
    return port.open().catch((thrown: unknown) => {
      const fields = { address: port.address, reason: messageOf(thrown) }
      this.#node.log.error(fields, 'cannot listen on the shared port: stop the program that has it')
    })
  }

  get #isSurplus(): boolean {
    return this.#link.assignment.surplus.includes(this.#node.id)
  }

  get #standing(): ProcessStanding {
    const node = this.#node
    if (node.lifecycle.isStopping) return 'stopping'
    if (!node.lifecycle.readiness().every(({ ok }) => ok)) return 'unready'
    const { ring } = node.cluster
    const layouts = [...ring.inForce.slice(-1), targetOf(ring)]
    const isMember = layouts.every((layout) => includesMember(layout, node.id))
    return isMember && !this.#isSurplus ? 'member' : 'outside'
  }
}
