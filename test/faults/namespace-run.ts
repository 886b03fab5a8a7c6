import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { runCommand } from './command.ts'
import { unshareArguments } from './prerequisites.ts'

const runner = fileURLToPath(new URL('./run.ts', import.meta.url))

/**
 * Runs the suite in new mount, network and process namespaces, and resolves with its exit code. When it ends, the
 * kernel removes all its processes, mounts, loop devices and networks.
 */
export function runInNamespaces(args: readonly string[], directory: string): Promise<number> {
  const command = [process.execPath, runner, ...args, '--inside', directory]
  const child = spawn('unshare', [...unshareArguments, ...command], {
    stdio: ['pipe', 'inherit', 'inherit']
  })
  // The suite exits when its stdin closes, so it cannot outlive this process.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => child.stdin.end())
  }
  child.stdin.on('error', () => {})
  return new Promise((resolve, reject) => {
    child.once('error', reject)
    child.once('close', (code) => resolve(code ?? 1))
  })
}

/** Sets up loopback and a private directory for network namespaces. Call it first. */
export async function settleInNamespaces(): Promise<void> {
  await runCommand('mount', '-t', 'tmpfs', 'tmpfs', '/run')
  await runCommand('ip', 'link', 'set', 'lo', 'up')
}
