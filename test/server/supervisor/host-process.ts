import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { Agent } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { portsInARow } from '../../processes/harness/free-ports.ts'
import { ServerProcess } from '../../processes/harness/server-process.ts'
import { call, describe, type KvAnswer, type KvCall } from '../../support/kv-client.ts'

const portStep = 10
const processesMax = 4
const keyPaths = Array.from({ length: 50 }, (_, i) => `/kv/b/key-${i}`)
const withoutKeepAlive = new Agent({ keepAlive: false })

/** A real supervisor and its processes. */
export class HostProcess extends ServerProcess {
  /** Prepares up to five hosts that found one cluster, and kills them after the test. None is started yet. */
  static async prepare(t: TestContext, count: number, set: readonly string[] = []) {
    const directory = await mkdtemp(join(tmpdir(), 'anneal-hosts-'))
    const base = await portsInARow(portStep * processesMax + count)
    const address = (offset: number) => `127.0.0.1:${base + offset}`
    const seeds = Array.from({ length: count }, (_, i) => address(count + i))
    const hosts = seeds.map((peer, i) => {
      const id = `n${i + 1}`
      const all = [`cluster.expectedNodes=${count}`, 'cluster.partitions=16', ...set]
      const data = join(directory, id)
      return new HostProcess({ id, data, http: address(i), peer, seeds, set: all })
    })
    t.after(async () => {
      await Promise.all(hosts.map((host) => host.killAll()))
      await rm(directory, { recursive: true, force: true })
    })
    return hosts
  }

  /** Starts the host, and resolves once it is ready and has this many members, which are up. */
  async run(processes: number): Promise<void> {
    await this.start([`node.processes=${processes}`])
    await this.until(`has settled with ${processes} processes`, async () => {
      const answer = await this.call('/admin/topology')
      // The kernel resets a connection that arrives just as a joining or leaving process closes the shared port.
      if (answer.status === 0) return false
      const { members, change } = bodyOf<Topology>(answer)
      const own = members.filter(({ host, state }) => host === this.id && state !== 'left')
      const isServing = own.every(({ state, up }) => state === 'normal' && up)
      return change === null && own.length === processes && isServing
    })
  }

  /** Resolves once each process listens on the shared port, and sees every member of the cluster up. */
  async waitConnected(processes: number): Promise<void> {
    await this.until('sees all members up', async () => {
      const views = (await this.fromEach(processes, '/admin/topology')).map(bodyOf<Topology>)
      return views.every(({ members }) => members.every(({ up }) => up))
    })
  }

  /** The URL of the own HTTP port of a process, counted from 1. */
  urlOf(number: number): string {
    const url = new URL(this.url)
    return `http://${url.hostname}:${Number(url.port) + portStep * number}`
  }

  /** The pid of the latest process of each member. */
  get pids(): ReadonlyMap<string, number> {
    const started = this.log.filter(({ msg }) => msg === 'started a process')
    return new Map(started.map(({ member, pid }) => [String(member), Number(pid)]))
  }

  signalMember(id: string, signal: NodeJS.Signals): void {
    const pid = this.pids.get(id)
    assert.ok(pid, `${id} was started`)
    process.kill(pid, signal)
  }

  override spawn(set: readonly string[] = []): void {
    // The pids of an earlier run may belong to other programs by now.
    this.log.length = 0
    super.spawn(set)
  }

  /** Kills the supervisor and all its processes at once. */
  async killAll(): Promise<void> {
    if (!this.isRunning) return
    this.signal('SIGKILL')
    for (const id of this.pids.keys()) {
      try {
        this.signalMember(id, 'SIGKILL')
      } catch {
        // The process has ended already.
      }
    }
    await this.ended
  }

  /** Sends a request over a new connection to the shared port, so that it reaches any process. */
  call(path: string, options: KvCall = {}): Promise<KvAnswer> {
    return call(this.url, path, { ...options, agent: withoutKeepAlive })
  }

  async json<Body>(path: string, method: KvCall['method'] = 'GET'): Promise<Body> {
    return bodyOf(await this.call(path, { method }))
  }

  async writeKeys(): Promise<void> {
    for (const path of keyPaths) {
      const answer = await this.call(path, { method: 'PUT', value: path })
      assert.ok(answer.status >= 200 && answer.status < 300, describe(answer))
    }
  }

  /** Asserts that the keys of `writeKeys` have their values. */
  async assertKeys(): Promise<void> {
    for (const path of keyPaths) {
      const answer = await this.call(path)
      assert.equal(answer.body.toString(), path, describe(answer))
    }
  }

  /** Repeats a request until each of the processes has answered it, and returns one answer of each. */
  async fromEach(processes: number, path: string): Promise<KvAnswer[]> {
    const answers = new Map<unknown, KvAnswer>()
    await this.until(`has answered from ${processes} processes`, async () => {
      const answer = await this.call(path)
      if (answer.status !== 0) answers.set(answer.headers['x-coordinator'], answer)
      return answers.size === processes
    })
    return [...answers.values()]
  }
}

export interface Topology {
  readonly layout: number
  readonly change: unknown
  readonly members: readonly { id: string; host: string; state: string; up: boolean }[]
}

/** Parses the body of a successful response. The type is not checked. */
export function bodyOf<Body>(answer: KvAnswer): Body {
  assert.ok(answer.status >= 200 && answer.status < 300, describe(answer))
  return JSON.parse(answer.body.toString())
}
