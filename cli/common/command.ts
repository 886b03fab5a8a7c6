import { Command } from 'commander'
import type { AnnealClient } from '../../client/index.ts'
import { capitalized } from '../../core/wording.ts'
import { ClusterConnection, defaultNode } from '../connection/cluster-connection.ts'
import { usageExit } from './exit.ts'
import { isStyled, type Paint, painter, showJson, type Terminal } from './terminal.ts'

export interface CommandHelp {
  /** The line in the list of commands. As a sentence, it also starts the command's own help. */
  readonly summary: string
  readonly details?: string
  /** Command lines without the leading `anneal`. */
  readonly examples: readonly string[]
}

export function addCommand(parent: CliCommand, name: string, help: CommandHelp): CliCommand {
  const { summary, details = '', examples } = help
  const heading = examples.length === 1 ? '\nExample:' : '\nExamples:'
  return parent
    .command(name)
    .summary(summary)
    .description(`${capitalized(summary)}.\n\n${details}`.trim())
    .addHelpText('after', [heading, ...examples].join('\n  $ anneal '))
}

export interface ClusterOptions {
  readonly node?: string
  readonly json?: boolean
}

/** The context of a command that talks to a cluster. */
export interface Invocation<Options = object> {
  readonly client: AnnealClient
  /** The connection for calls to one particular member. */
  readonly connection: ClusterConnection
  readonly options: Options & ClusterOptions
  readonly terminal: Terminal
  /** Whether progress is redrawn in place on stdout. */
  readonly isRedrawn: boolean
  /** Prints the document if `--json` is set, otherwise the text. */
  print(document: unknown, text: (paint: Paint) => string): Promise<void>
}

/** A command of `anneal`. Its subcommands inherit its terminal. */
export class CliCommand extends Command {
  readonly terminal: Terminal

  constructor(terminal: Terminal, name?: string) {
    super(name)
    this.terminal = terminal
  }

  override createCommand(name?: string): CliCommand {
    return new CliCommand(this.terminal, name)
  }

  keyArguments(): this {
    return this.argument('<bucket>', 'the bucket name').argument('<key>', 'the key, any text')
  }

  jsonOption(): this {
    return this.option('--json', 'print one JSON document')
  }

  /**
   * Adds `--node` and `--json`, and sets the action. With `usesOnlyGivenNodes`, the command uses only the given addresses and
   * never a remembered member.
   */
  clusterAction<Options>(
    action: (invocation: Invocation<Options>, ...args: string[]) => Promise<void>,
    { usesOnlyGivenNodes = false, hasJson = true } = {}
  ): this {
    const { terminal } = this
    this.option(
      '--node <url>',
      `comma-separated nodes to ask (default: ANNEAL_NODE or ${defaultNode})`
    )
    if (hasJson) this.jsonOption()
    return this.action(async () => {
      const options = optionsWithParent<Options & ClusterOptions>(this)
      const isRestricted = usesOnlyGivenNodes || options.node !== undefined
      const scope = isRestricted ? 'given nodes' : 'any member'
      const connection = new ClusterConnection(nodeUrls(options, terminal), scope, terminal)
      const client = await connection.open()
      const isRedrawn = isStyled(terminal) && !options.json
      const print: Invocation['print'] = (document, text) =>
        terminal.out(options.json ? showJson(document) : text(painter(terminal)))
      try {
        await action({ client, connection, options, terminal, isRedrawn, print }, ...this.args)
      } finally {
        await connection.close()
      }
    })
  }
}

/** Merges the options of a command and its parent, so that `repair --json status` equals `repair status --json`. */
export function optionsWithParent<T extends object>(command: Command): T {
  const own = Object.entries(command.opts())
  const given = own.filter(([name]) => command.getOptionValueSource(name) === 'cli')
  return { ...command.optsWithGlobals<T>(), ...Object.fromEntries(given) }
}

/** Errors: CliExit. */
export function nodeUrls({ node }: ClusterOptions, { env }: Pick<Terminal, 'env'>): string[] {
  // An unset variable would send the command to another cluster.
  if (node === undefined && env['ANNEAL_NODE'] === '')
    throw usageExit('ANNEAL_NODE is empty: give it the URL of a node, or unset it')
  if (node?.includes('@'))
    throw usageExit('--node takes no user or password: set ANNEAL_TOKEN_FILE instead')
  const isSecure = env['ANNEAL_CACERT'] || env['ANNEAL_CLIENT_CERT']
  const fallback = isSecure ? defaultNode.replace('http:', 'https:') : defaultNode
  return (node ?? env['ANNEAL_NODE'] ?? fallback).split(',').map((url) => url.trim())
}
