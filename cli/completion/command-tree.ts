import type { Command, Option } from 'commander'

export interface Candidate {
  readonly name: string
  readonly description: string
}

export interface TreeOption {
  /** The spellings of the option, such as `-h` and `--help`. */
  readonly names: readonly string[]
  readonly value: 'none' | 'choice' | 'file' | 'directory' | 'text'
  readonly choices: readonly string[]
  readonly description: string
}

export interface TreeCommand {
  /** The words after `anneal`, each with a leading space: ` repair pause`. */
  readonly path: string
  /** The subcommands and argument choices that may follow. */
  readonly words: readonly Candidate[]
  readonly options: readonly TreeOption[]
}

/** Flattens a command and its descendants, parents first. */
export function commandTree(command: Command, path = '', topics: Candidate[] = []): TreeCommand[] {
  const help = command.createHelp()
  const children = help.visibleCommands(command)
  const words = children.map((child) => ({
    name: child.name(),
    description: help.subcommandDescription(child)
  }))
  const choices = command.registeredArguments
    .flatMap((argument) => argument.argChoices ?? [])
    .map((name) => ({ name, description: '' }))
  const options = help.visibleOptions(command).map(describeOption)
  // `help` takes the names of its sibling commands.
  const siblings = words.filter(({ name }) => name !== 'help')
  const descendants = children.flatMap((child) =>
    commandTree(child, `${path} ${child.name()}`, child.name() === 'help' ? siblings : [])
  )
  return [{ path, words: [...words, ...choices, ...topics], options }, ...descendants]
}

function describeOption(option: Option): TreeOption {
  const { short, long, description, argChoices: choices = [] } = option
  const names = [short, long].filter((name) => name !== undefined)
  return { names, value: kindOfValue(option), choices, description }
}

function kindOfValue(option: Option): TreeOption['value'] {
  if (!option.required && !option.optional) return 'none'
  if (option.argChoices !== undefined) return 'choice'
  if (option.flags.endsWith('<file>')) return 'file'
  return option.flags.endsWith('<dir>') ? 'directory' : 'text'
}

/** Lists the options that take a value, each with its full path: ` get --r`. */
export function optionsWithValue(tree: readonly TreeCommand[]) {
  return tree.flatMap(({ path, options }) =>
    options
      .filter(({ value }) => value !== 'none')
      .flatMap((option) => option.names.map((name) => ({ ...option, path: `${path} ${name}` })))
  )
}

/** Quotes a word for bash, zsh and fish. Fish treats backslashes inside quotes specially, so they go outside. */
export function shellQuote(text: string): string {
  return `'${text.replaceAll(/['\\]/g, "'\\$&'")}'`
}

export function casePatterns(
  entries: readonly { readonly path: string }[],
  separator: string
): string {
  return entries.map(({ path }) => shellQuote(path)).join(separator)
}

/** Writes the branches of a `case` statement, one for each path. */
export function caseBranches<T extends { readonly path: string }>(
  entries: readonly T[],
  body: (entry: T) => string
): string {
  return entries.map((entry) => `      ${shellQuote(entry.path)}) ${body(entry)} ;;`).join('\n')
}
