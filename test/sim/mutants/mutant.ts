import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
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
}

const root = join(import.meta.dirname, '../../..')
const copied = [
  'bin',
  'core',
  'ring',
  'backup',
  'storage',
  'proto',
  'repair',
  'server',
  'dashboard',
  'cli',
  'client',
  'test',
  'package.json'
]

/**
 * Returns the mutated contents of the affected files without writing them. Throws unless each edit matches exactly
 * once.
 */
export function mutatedFiles({ name, edits }: Mutant): Map<string, string> {
  const files = new Map<string, string>()
  for (const { file, find, replace } of edits) {
    const text = files.get(file) ?? readFileSync(join(root, file), 'utf8')
    const pattern = anyLayoutOf(find)
    const found = text.match(pattern)?.length ?? 0
    if (found !== 1) {
      throw new Error(
        `mutant "${name}": its text is found ${found} times in ${file} and must be found once; change the mutant along with the program:\n${find}`
      )
    }
    files.set(
      file,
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

/** A temporary, mutated copy of the program. The caller must call `remove`. */
export interface MutatedTree {
  readonly root: string
  remove(): void
}

/** Throws like `mutatedFiles`. */
export function createMutatedTree(mutant: Mutant): MutatedTree {
  const files = mutatedFiles(mutant)
  const directory = mkdtempSync(join(tmpdir(), 'anneal-mutant-'))
  for (const path of copied) cpSync(join(root, path), join(directory, path), { recursive: true })
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'))
  for (const [file, text] of files) writeFileSync(join(directory, file), text)
  return {
    root: directory,
    remove: () => rmSync(directory, { recursive: true, force: true })
  }
}
