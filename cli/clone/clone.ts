import { addCommand, type CliCommand } from '../common/command.ts'
import { rateOption } from '../common/options.ts'
import { addSettingFlags } from '../start.ts'
import type { CloneFlags } from './clone-host.ts'

export function registerClone(program: CliCommand): void {
  const command = addCommand(program, 'clone', {
    summary: 'give a stopped, empty node the files of a twin, which is faster than a fill',
    details:
      'A twin is a member with the same partitions. It goes on serving during the copy. Run the command on the machine of the empty node, as its user and with the settings of `anneal start`. Then start the node, which fetches what has changed since. After an interruption, the same command resumes.\n\n' +
      'It needs the root token where there is one. Without ANNEAL_TOKEN, ANNEAL_CACERT and their like, it uses the token and the certificates that the settings name.',
    examples: [
      'clone --from http://10.0.0.1:8801 --config anneal.yaml',
      'clone --from http://127.0.0.1:8801 --id n3 --data ./n3 --rate 50MiB'
    ]
  })
    .requiredOption('--from <url>', 'any member, or several with commas; the command finds a twin')
    .addOption(rateOption())
    .jsonOption()
    .option('--config <file>', 'a YAML configuration file')
  addSettingFlags(command).action(async (flags: CloneFlags) => {
    const { cloneHost } = await import('./clone-host.ts')
    await cloneHost(flags, program.terminal)
  })
}
