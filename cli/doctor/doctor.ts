import { addCommand, type CliCommand } from '../common/command.ts'
import { CliExit, exitCodes } from '../common/exit.ts'
import { printable, table } from '../common/format.ts'
import { directoryName } from '../common/options.ts'
import { historyShown, historyTable } from '../status/wording.ts'
import { exitCodeFor } from './check.ts'
import { checkCluster } from './check-cluster.ts'
import { checkMachine } from './check-machine.ts'

const tones = { ok: 'good', note: 'warning', warn: 'warning', fail: 'bad' } as const

export function registerDoctor(program: CliCommand): void {
  addCommand(program, 'doctor', {
    summary: 'diagnose problems and suggest fixes',
    details:
      'The command checks this machine (Node.js, open files, disk, fsync, read-ahead) and the cluster (availability, reachability, members, versions, clocks, disks, limits, certificates, repair, hints, copies, quorums, costly keys, processes, backups, access).\n\n' +
      'It prints what it has found, and counts the checks that have passed. The JSON output always has all checks.\n\n' +
      'The exit code is 1 if a check of this machine fails or no node answers, and 3 if the cluster is degraded.',
    examples: ['doctor --data /var/lib/anneal', 'doctor --all']
  })
    .option(
      '--data <dir>',
      'a directory on the disk to check (default: ANNEAL_DATA, or the current directory)',
      directoryName
    )
    .option('--all', 'also list the checks that have passed, and the recent history')
    .clusterAction<{ data?: string; all?: true }>(async ({ client, options, print, terminal }) => {
      // The command does not know the node's id, so it checks the directory above the one that `{id}` names.
      const nodeData = terminal.env['ANNEAL_DATA']?.replace(/[^/]*\{id\}.*/, '')
      const machine = await checkMachine(options.data ?? (nodeData || '.'))
      const { history, ...cluster } = await checkCluster(client)
      const checks = [...machine, ...cluster.checks]
      const exitCode = exitCodeFor(checks)
      await print({ exitCode, checks, history }, (paint) => {
        const shown = checks.filter(({ outcome }) => options.all || outcome !== 'ok')
        const rows = shown.map(({ name, outcome, finding }) => [
          paint(tones[outcome], outcome),
          name,
          printable(finding)
        ])
        const advice = checks
          .filter((check) => check.advice !== '')
          .map((check) => `  ${check.name}: ${printable(check.advice)}\n`)
        const toDo = advice.length === 0 ? '' : `\nWhat to do:\n${advice.join('')}`
        const found = rows.length === 0 ? '' : table(['', 'check', 'found'], rows) + toDo
        const rest = options.all
          ? historyTable(history.slice(0, historyShown), paint)
          : `${checks.length - shown.length} of ${checks.length} checks have passed. Add --all to list them.\n`
        return [found, rest].filter(Boolean).join('\n')
      })
      if (exitCode !== exitCodes.ok) throw new CliExit(exitCode)
    })
}
