import { once } from 'node:events'
import { join } from 'node:path'
import { MessageChannel, type MessagePort, Worker, workerData } from 'node:worker_threads'
import type { Config } from '../config/schema.ts'
import type { SettingsInForce } from '../config/settings-loader.ts'
import { prepareHeap } from './heap-options.ts'
import { descriptors, openOutput } from './output.ts'
import { packageRoot } from './package-root.ts'
import { keepFilesPrivate } from './private-files.ts'
import {
  type Assignment,
  heartbeatMs,
  missedHeartbeatsMax,
  SupervisorLink,
  type ToProcess
} from './supervisor-link.ts'

/** The variable by which a supervisor tells a process to wait for its assignment. */
export const supervisedVariable = 'ANNEAL_SUPERVISED'

/** What the thread of a node starts with. */
export interface NodeStart {
  readonly config: Config
  readonly settings: SettingsInForce
  /** Null if the node runs alone. */
  readonly assignment: Assignment | null
}

/**
 * Runs `anneal start` again in a worker thread, and resolves with its exit code. A worker is the only documented way for
 * a program to size its own heap. The main thread only forwards signals, which `signals.ts` receives,
 * and the messages of a supervisor. A node that runs alone gets its settings from `reload` on each SIGHUP.
 */
export async function runNodeThread(
  start: NodeStart,
  reload?: () => SettingsInForce
): Promise<number> {
  const { config, assignment } = start
  keepFilesPrivate()
  const resourceLimits = prepareHeap(config)
  const { port1: relay, port2: port } = new MessageChannel()
  const worker = new Worker(join(packageRoot, 'bin', 'anneal.js'), {
    argv: ['start'],
    workerData: { start, port },
    transferList: [port],
    stderr: true,
    resourceLimits
  })
  // A write to `process.stderr` may block this thread, which would then forward no signal.
  worker.stderr.setEncoding('utf8').on('data', openOutput(descriptors.errors))
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
    process.on(signal, () => worker.postMessage(signal))
  }
  if (reload) process.on('SIGHUP', () => worker.postMessage(reload()))
  const stop = () => worker.postMessage('the parent process has exited')
  const stopOrphan = () => {
    stop()
    // No supervisor is left to kill a node that hangs, and its ports would keep the host from starting again.
    const limitMs = config.http.drainMs + missedHeartbeatsMax * heartbeatMs
    setTimeout(() => process.kill(process.pid, 'SIGKILL'), limitMs).unref()
  }
  const release =
    assignment === null ? onParentPipeEnd(stop) : relayToSupervisor(worker, relay, stopOrphan)
  const [exitCode] = await once(worker, 'exit').finally(release)
  return exitCode
}

/**
 * Calls `stop` when stdin ends, if the parent asks for that. The demo and the benchmarks hold stdin open, so that their
 * nodes stop even if they are killed. Returns a function that lets this process exit.
 */
export function onParentPipeEnd(stop: () => void): () => void {
  if (process.env['ANNEAL_PARENT_PIPE'] !== '1') return () => {}
  process.stdin.on('end', stop).on('error', stop).resume()
  return () => process.stdin.destroy()
}

/** Passes messages on in both directions, and calls `stop` if the supervisor dies. Returns a function that ends this. */
function relayToSupervisor(worker: Worker, thread: MessagePort, stop: () => void): () => void {
  process.on('disconnect', stop).on('message', (message: ToProcess | SettingsInForce) => {
    if (message.kind === 'settings') worker.postMessage(message)
    else thread.postMessage(message)
  })
  thread.on('message', (message) => process.send?.(message, () => {}))
  if (!process.connected) stop()
  return () => process.connected && process.disconnect?.()
}

/** Resolves with the assignment from the supervisor, or with null if no supervisor has started this process. */
export async function receiveAssignment(): Promise<NodeStart | null> {
  if (process.env[supervisedVariable] !== '1' || process.send === undefined) return null
  const [start] = await once(process, 'message')
  return start
}

/** Connects the thread of a node to its supervisor. Null if the node runs alone. */
export function linkOfThread(): SupervisorLink | null {
  const assignment = startOfThread()?.assignment
  return assignment ? new SupervisorLink(assignment, workerData.port) : null
}

/** What `runNodeThread` passed to this thread. Null in any other thread. */
export function startOfThread(): NodeStart | null {
  return workerData?.start ?? null
}
