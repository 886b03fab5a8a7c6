import { readFileSync } from 'node:fs'
import type { ScriptName } from '../consistent/play.ts'
import type { Situation } from '../situations.ts'

/** A text replacement in a source file. */
export interface Edit {
  /** Relative to the project root. */
  readonly file: string
  /** Must occur exactly once. Line breaks and indentation inside it may differ. */
  readonly find: string
  readonly replace: string
}

/** The program with one rule broken. */
export interface Mutant {
  readonly name: string
  /** The rule that the mutant breaks. */
  readonly rule: string
  /** The invariants that state the rule. No other violation kills the mutant. */
  readonly caughtBy: readonly string[]
  readonly edits: readonly Edit[]
  /** Biases lives towards exercising the rule. */
  readonly situation?: Situation
  /** Runs instead of random lives, for a rule that they rarely need. */
  readonly script?: ScriptName
}

const root = new URL('../../../', import.meta.url)

/** Returns the mutated contents of the affected files by their URL. Throws unless each edit matches exactly once. */
export function mutatedFiles({ name, edits }: Pick<Mutant, 'name' | 'edits'>): Map<string, string> {
  const files = new Map<string, string>()
  for (const { file, find, replace } of edits) {
    const url = new URL(file, root)
    const text = files.get(url.href) ?? readFileSync(url, 'utf8')
    const pattern = anyLayoutOf(find)
    const found = text.match(pattern)?.length ?? 0
    if (found !== 1) {
      throw new Error(
        `mutant "${name}": its text is found ${found} times in ${file} and must be found once; change the mutant along with the program:\n${find}`
      )
    }
    files.set(
      url.href,
      text.replace(pattern, () => replace)
    )
  }
  return files
}

/** Matches the code however the formatter has wrapped it. */
function anyLayoutOf(code: string): RegExp {
  const tokens = code.match(/^\s+\S|\S\s+$|\S/g) ?? []
  return new RegExp(tokens.map((token) => token.replace(/[^\w\s]/, '\\$&')).join('\\s*'), 'g')
}
