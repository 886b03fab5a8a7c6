/** Decides what a shell offers for a command line. All shells run the same `sh` program, which needs no Node process. */
import type { Command, Option } from 'commander'

/**
 * A place and what is offered there, each as `name` or `name:description`. The place is a command such as ` repair pause`,
 * the options of a command (` get -`), or the value of an option (` get --r`).
 */
type Place = readonly [place: string, offers: readonly string[]]

/** Quotes a word for sh, bash, zsh and fish. Fish treats backslashes inside quotes specially, so they go outside. */
export function shellQuote(text: string): string {
  return `'${text.replaceAll(/['\\]/g, "'\\$&'")}'`
}

/**
 * Writes a program that takes the words after `anneal` and prints the offers for the last one. It prints `<file>` or `<dir>` where
 * the shell should offer paths. Bash splits `--r=one` into three words.
 */
export function offersProgram(program: Command): string {
  const branches = placesOf(program, '', []).map(
    ([place, offers]) =>
      `    ${shellQuote(place)}) printf '%s\\n' ${offers.map(shellQuote).join(' ')} ;;`
  )
  return `
offers() {
  case $1 in
${branches.join('\n')}
    *) return 1 ;;
  esac
}
place= option=
while [ $# -gt 1 ]; do
  if [ "$1" = = ]; then
    : # The value of the option follows.
  elif [ -n "$option" ]; then
    option=
  elif [ "$1" != - ] && offers "$place $1" >/dev/null; then
    case $1 in
      -*) option=$1 ;;
      *) place="$place $1" ;;
    esac
  fi
  shift
done
if [ -n "$option" ]; then
  offers "$place $option"
else
  case $1 in
    --*=*) offers "$place \${1%%=*}" ;;
    -*) offers "$place -" ;;
    *) offers "$place" ;;
  esac
fi
`
}

function placesOf(command: Command, path: string, topics: readonly string[]): Place[] {
  const help = command.createHelp()
  const children = help.visibleCommands(command)
  const options = help.visibleOptions(command)
  const commands = children.map((child) => `${child.name()}:${help.subcommandDescription(child)}`)
  const choices = command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? [])
  // `help` takes the names of its sibling commands.
  const siblings = commands.filter((offer) => !offer.startsWith('help:'))
  return [
    [path, [...commands, ...choices, ...topics]],
    [
      `${path} -`,
      options.flatMap((one) => namesOf(one).map((name) => `${name}:${one.description}`))
    ],
    ...options
      .filter(({ required, optional }) => required || optional)
      .flatMap((one) => namesOf(one).map((name): Place => [`${path} ${name}`, valuesOf(one)])),
    ...children.flatMap((child) =>
      placesOf(child, `${path} ${child.name()}`, child.name() === 'help' ? siblings : [])
    )
  ]
}

function namesOf({ short, long }: Option): string[] {
  return [short, long].filter((name) => name !== undefined)
}

function valuesOf({ argChoices, flags }: Option): string[] {
  return argChoices ?? ['<file>', '<dir>'].filter((kind) => flags.endsWith(kind))
}
