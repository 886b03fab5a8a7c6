import type { Marked } from '../../client/index.ts'
import { markOf } from '../../client/results.ts'
import { notify, type Terminal } from '../common/terminal.ts'

const meanings = {
  read: 'the result may be old or incomplete',
  write: 'other nodes may not show the change yet, and it may rest on an old value',
  properties: 'these are the properties that one node knows'
} as const

/** Says on stderr that an answer had no majority, if any of them had the mark. Returns the mark for `--json`. */
export function noteMinority(
  terminal: Terminal,
  kind: keyof typeof meanings,
  ...answers: readonly (Marked | null | undefined)[]
): Marked {
  const isMinority = answers.some((answer) => answer?.minority)
  if (isMinority)
    notify(terminal, `only a minority of the replicas has answered: ${meanings[kind]}`)
  return markOf(isMinority)
}
