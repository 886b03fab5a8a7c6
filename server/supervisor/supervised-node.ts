import { messageOf } from '../../core/errors.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { HealthApi, SupervisedApi } from '../api/health-api.ts'
import type { ClientPort } from '../process/client-port.ts'
import type { ProcessReport, ProcessStanding, SupervisorLink } from '../process/supervisor-link.ts'

/** Readiness has no event, so it is polled: often while the node is not ready, and rarely afterwards. */
const pollMs = { unready: 50, ready: 500 }

/** Reports the standing of a node to its supervisor, and opens and closes the shared ports as the supervisor orders. */
export class SupervisedNode {
  readonly #environment: NodeEnvironment
  readonly #health: HealthApi
  readonly #member: SupervisedApi
  readonly #link: SupervisorLink
  readonly #ports: readonly ClientPort[]
  #timer: NodeJS.Timeout | undefined
  /** The steps run one after the other, because a port takes time to open and to close. */
  #steps = Promise.resolve()
  #reported = ''
  #isClosed = false

  constructor(
    environment: NodeEnvironment,
    health: HealthApi,
    member: SupervisedApi,
    link: SupervisorLink,
    ports: readonly ClientPort[]
  ) {
    this.#environment = environment
    this.#health = health
    this.#member = member
    this.#link = link
    this.#ports = ports
    link.onOrders = () => void this.update()
    if (this.#isSurplus) member.leaveTogether(link.assignment.surplus)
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
      isFinished: this.#member.isRemoved() || (this.#isSurplus && this.#member.isDispensable())
    }
    if (JSON.stringify(report) !== this.#reported) this.#link.send(report)
    this.#reported = JSON.stringify(report)
    if (this.#isClosed) return
    const delayMs = report.standing === 'unready' ? pollMs.unready : pollMs.ready
    this.#timer = setTimeout(() => void this.update(), delayMs).unref()
  }

  /** The next step tries again after a failure. */
  #open(port: ClientPort): Promise<void> {
    return port.open().catch((thrown: unknown) => {
      const fields = { address: port.address, reason: messageOf(thrown) }
      this.#environment.log.error(
        fields,
        'cannot listen on the shared port: stop the program that has it'
      )
    })
  }

  get #isSurplus(): boolean {
    return this.#link.assignment.surplus.includes(this.#environment.nodeId)
  }

  get #standing(): ProcessStanding {
    if (this.#health.isStopping()) return 'stopping'
    if (!this.#health.readiness().every(({ ok }) => ok)) return 'unready'
    return this.#member.isInLayout() && !this.#isSurplus ? 'member' : 'outside'
  }
}
