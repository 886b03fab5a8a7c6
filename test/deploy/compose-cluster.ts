import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { type CommandOutcome, runCommand, tryCommand } from './container-command.ts'

const root = join(import.meta.dirname, '../..')
const pollMs = 500
const firstPort = 8801

/** Linux routes all of 127.0.0.0/8, so a separate address avoids conflicts with a cluster on 127.0.0.1. */
const publishAddress = process.platform === 'linux' ? '127.77.0.1' : '127.0.0.1'

export const image = 'anneal:test-deploy'
export const nodeIds = ['n1', 'n2', 'n3', 'n4', 'n5'] as const
/** The nodes with the profile `n6`. */
export const sixNodeIds = [...nodeIds, 'n6'] as const
export type NodeId = (typeof sixNodeIds)[number]

/** Runs the cluster of a Compose file with its own project name, secret and address. */
export class ComposeCluster {
  readonly project: string
  file = 'docker-compose.yml'
  /** Null uses the default of a fresh clone. */
  secretFile: string | null = null
  /** A file that changes `file`. */
  overrideFile: string | null = null
  profiles: readonly string[] = []
  readonly #command: readonly string[]

  constructor(command: readonly string[], project: string) {
    this.#command = command
    this.project = project
  }

  get network(): string {
    return `${this.project}_default`
  }

  volume(id: NodeId): string {
    return `${this.project}_${id}`
  }

  /** Runs a Compose command and returns its outcome, even if it fails. */
  try(...args: readonly string[]): Promise<CommandOutcome> {
    return tryCommand([...this.#command, ...args], this.#environment)
  }

  async run(...args: readonly string[]): Promise<string> {
    return runCommand([...this.#command, ...args], this.#environment)
  }

  /** Runs the lines of a guide, with this cluster's command in place of `docker compose`. Throws at the first line that fails. */
  async runLines(lines: readonly string[]): Promise<void> {
    const folder = await mkdtemp(join(tmpdir(), 'anneal-compose-'))
    const starting = `docker ps -q -f label=com.docker.compose.project=${this.project} -f health=starting`
    // The guide is for Compose v2. Version 1 has no `--wait`.
    const wait =
      this.#command.length > 1 ? ' --wait' : ` && while [ -n "$(${starting})" ]; do sleep 1; done`
    const script = lines
      .map((line) => `{ ${line.replace(' --wait', () => wait)}\n} || exit`)
      .join('\n')
    const shell = `cd '${folder}'; exec < /dev/null\n${script.replaceAll('docker compose', this.#command.join(' '))}`
    await runCommand(['sh', '-c', shell], this.#environment).finally(() =>
      rm(folder, { recursive: true })
    )
  }

  /** Polls Prometheus until a query has these values of the label `instance`. Throws on timeout. */
  async untilScraped(
    query: string,
    instances: readonly string[],
    timeoutMs: number
  ): Promise<void> {
    const url = `http://${publishAddress}:9090/api/v1/query?${new URLSearchParams({ query })}`
    for (const began = performance.now(); ; await setTimeout(pollMs)) {
      const body = await fetch(url).then((answer) => answer.text(), String)
      const found = [...body.matchAll(/"instance":"(.*?)"/g)].map(([, name]) => name).sort()
      if (found.join() === instances.join()) return
      if (performance.now() - began > timeoutMs) throw new Error(`${query} still gives ${body}`)
    }
  }

  async container(id: NodeId): Promise<string> {
    const filters = [`project=${this.project}`, `service=${id}`]
    const options = filters.flatMap((filter) => ['--filter', `label=com.docker.compose.${filter}`])
    const found = await runCommand(['docker', 'ps', '--all', '--quiet', '--no-trunc', ...options])
    return found.trim()
  }

  /** A field of `docker inspect`, by its template. */
  async inspect(id: NodeId, template: string): Promise<string> {
    const container = await this.container(id)
    return (await runCommand(['docker', 'inspect', '--format', template, container])).trim()
  }

  /** Runs JavaScript in the node's container, as the node's user, and returns the output. */
  async evaluate(id: NodeId, script: string): Promise<string> {
    return runCommand(['docker', 'exec', await this.container(id), 'node', '-e', script])
  }

  /** Returns the seconds waited. Throws on timeout. */
  async untilHealthy(ids: readonly NodeId[], timeoutMs: number): Promise<number> {
    const began = performance.now()
    const healthOf = async (id: NodeId) => this.inspect(id, '{{.State.Health.Status}}')
    for (;;) {
      const states = await Promise.all(ids.map(healthOf))
      const passedMs = performance.now() - began
      if (states.every((state) => state === 'healthy')) return passedMs / 1000
      if (passedMs > timeoutMs) throw new Error(`after ${passedMs} ms: ${ids} are ${states}`)
      await setTimeout(pollMs)
    }
  }

  url(id: NodeId, path: string): string {
    return `http://${publishAddress}:${firstPort + sixNodeIds.indexOf(id)}${path}`
  }

  /** Polls until the response is accepted. Throws on timeout. */
  async until(
    id: NodeId,
    path: string,
    holds: (status: number, body: string) => boolean,
    timeoutMs: number
  ): Promise<void> {
    const began = performance.now()
    for (;;) {
      const answer = await this.#ask(id, path)
      if (holds(answer.status, answer.body)) return
      if (performance.now() - began > timeoutMs) {
        throw new Error(
          `${id} ${path} still answers ${answer.status} ${answer.body.slice(0, 2000)}`
        )
      }
      await setTimeout(pollMs)
    }
  }

  /** Removes everything that carries the name of this project. */
  async remove(): Promise<void> {
    this.profiles = ['n6', 'monitoring']
    await this.try('down', '--volumes', '--remove-orphans', '--timeout', '10')
    this.profiles = []
  }

  async #ask(
    id: NodeId,
    path: string
  ): Promise<{ readonly status: number; readonly body: string }> {
    try {
      const answer = await fetch(this.url(id, path), { signal: AbortSignal.timeout(5000) })
      return { status: answer.status, body: await answer.text() }
    } catch (thrown) {
      return { status: 0, body: String(thrown) }
    }
  }

  get #environment(): Readonly<Record<string, string>> {
    return {
      COMPOSE_FILE: [join(root, this.file)].concat(this.overrideFile ?? []).join(delimiter),
      COMPOSE_PROJECT_NAME: this.project,
      COMPOSE_PROFILES: this.profiles.join(),
      ANNEAL_IMAGE: image,
      ...(this.secretFile === null ? {} : { CLUSTER_SECRET_FILE: this.secretFile }),
      PUBLISH_ADDRESS: publishAddress,
      MONITORING_ADDRESS: publishAddress
    }
  }
}
