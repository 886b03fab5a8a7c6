import type { ConfigFlags } from '../server/config/config-layers.ts'
import { addCommand, type CliCommand, type ClusterOptions } from './common/command.ts'
import { joinLines, printable, table } from './common/format.ts'
import { showJson } from './common/terminal.ts'
import { addSettingFlags, configSourcesOf } from './start.ts'

export function registerConfig(program: CliCommand): void {
  const config = addCommand(program, 'config', {
    summary: 'show the settings of a node, or check a configuration file',
    examples: ['config show', 'config check anneal.yaml']
  })
  addCommand(config, 'show', {
    summary: 'show the effective settings of a node, and the source of each',
    details: 'Secrets are never shown. After a SIGHUP, it names the changes that need a restart.',
    examples: ['config show --node http://127.0.0.1:8802']
  }).clusterAction(
    async ({ client, print }) => {
      const report = await client.config()
      const { node, settings, needsRestart, reloadFailure } = report
      const rows = settings.map(({ name, value, source }) =>
        [name, source, JSON.stringify(value)].map(printable)
      )
      const notes = needsRestart.map((name) => `${name} has changed, and needs a restart`)
      if (reloadFailure !== null)
        notes.push(...`the last reload changed nothing: ${reloadFailure}`.split('\n'))
      const head = [`setting of ${printable(node)}`, 'source', 'value']
      await print(report, () => table(head, rows) + joinLines(notes.map(printable)))
    },
    { usesOnlyGivenNodes: true }
  )
  const check = addCommand(config, 'check', {
    summary: 'validate a configuration file without starting a node',
    details:
      'Give it the flags and ANNEAL_* variables of the node. It opens no port and no data directory.',
    examples: ['config check anneal.yaml']
  })
    .argument('<file>', 'a YAML configuration file')
    .jsonOption()
  addSettingFlags(check).action(async (file: string, flags: ConfigFlags & ClusterOptions) => {
    const { terminal } = program
    const { checkConfig } = await import('../server/check-config.ts')
    await checkConfig(configSourcesOf({ ...flags, config: file }, terminal))
    await terminal.out(flags.json ? showJson({ file, valid: true }) : `${file} is valid\n`)
  })
}
