import type { Command } from 'commander'
import { addCommand } from '../../common/command.ts'
import type { Terminal } from '../../common/terminal.ts'
import { registerBackupBench } from './backup.ts'
import { registerHintsBench } from './hints.ts'
import { registerLoadBench } from './load.ts'
import { registerMembersBench } from './members.ts'
import { registerRegionsBench } from './regions.ts'
import { registerRepairBench } from './repair.ts'
import { registerSecurityBench } from './security.ts'

export function registerBench(program: Command, terminal: Terminal): void {
  const bench = addCommand(program, 'bench', {
    summary: 'run a benchmark',
    examples: ['bench load', 'bench repair --keys 100000 --runs 1', 'bench hints']
  })
  registerLoadBench(bench, terminal)
  registerRepairBench(bench, terminal)
  registerHintsBench(bench, terminal)
  registerMembersBench(bench, terminal)
  registerRegionsBench(bench, terminal)
  registerBackupBench(bench, terminal)
  registerSecurityBench(bench, terminal)
}
