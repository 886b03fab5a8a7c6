import { spawn } from 'node:child_process'
import { runCommand, succeeds } from '../../../support/run-command.ts'

const namespaceFlags = ['--mount', '--net', '--pid', '--fork', '--propagation', 'private']
const unshareArguments = [...namespaceFlags, '--kill-child', '--mount-proc']
const interruptedCode = 130

/** Whether the kernel lets this process create namespaces. */
export function mayCreateNamespaces(): Promise<boolean> {
  return succeeds('unshare', ...unshareArguments, 'true')
}

/**
 * Runs a Node.js program in new mount, network and process namespaces, and resolves with its exit code. When it ends, the
 * kernel removes all its processes, mounts, loop devices and networks.
 */
export function runInNamespaces(program: string, args: readonly string[]): Promise<number> {
  const command = [process.execPath, program, ...args]
  const child = spawn('unshare', [...unshareArguments, ...command], {
    stdio: ['pipe', 'inherit', 'inherit']
  })
  // The program exits when its stdin closes, so it cannot outlive this process.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => child.stdin.end())
  }
  child.stdin.on('error', () => {})
  return new Promise((resolve, reject) => {
    child.once('error', reject)
    child.once('close', (code) => resolve(code ?? 1))
  })
}

/** Sets up loopback and a private directory for network namespaces. The program calls it first. */
export async function settleInNamespaces(): Promise<void> {
  await runCommand('mount', '-t', 'tmpfs', 'tmpfs', '/run')
  await runCommand('ip', 'link', 'set', 'lo', 'up')
  process.stdin.once('close', () => process.exit(interruptedCode)).resume()
}
