import type { Command } from 'commander'
import { addCommand, clusterAction } from '../common/command.ts'
import { CliExit, exitCodes } from '../common/exit.ts'
import { printable, table } from '../common/format.ts'
import type { Paint, Terminal } from '../common/terminal.ts'
import { type Check, exitCodeFor } from './check.ts'
import { checkCluster } from './cluster.ts'
import { checkMachine } from './machine.ts'

const tones = { ok: 'good', warn: 'warning', fail: 'bad' } as const

export function registerDoctor(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'doctor', {
    summary: 'diagnose problems and suggest fixes',
    details:
      'The command checks this machine (Node.js, open files, disk, fsync) and the cluster (reachability, members, versions, clocks, disks, limits, repair, hints).\n\n' +
      'The exit code is 1 if a check of this machine fails or no node answers, and 3 if the cluster is degraded.',
    examples: ['doctor --data /var/lib/anneal']
  }).option('--data <dir>', 'a directory on the disk to check', '.')
  clusterAction<{ data: string }>(command, terminal, async ({ client, options, print }) => {
    const checks = [...(await checkMachine(options.data)), ...(await checkCluster(client))]
    const exitCode = exitCodeFor(checks)
    await print({ exitCode, checks }, (paint) => formatChecks(checks, paint))
    if (exitCode !== exitCodes.ok) throw new CliExit(exitCode)
  })
}

function formatChecks(checks: readonly Check[], paint: Paint): string {
  const rows = checks.map(({ name, outcome, finding }) => [
    paint(tones[outcome], outcome),
    name,
    printable(finding)
  ])
  const advice = checks
    .filter((check) => check.advice !== '')
    .map((check) => `  ${check.name}: ${printable(check.advice)}\n`)
  const toDo = advice.length === 0 ? '' : `\nWhat to do:\n${advice.join('')}`
  return table(['', 'check', 'found'], rows) + toDo
}
