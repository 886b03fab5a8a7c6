/** A fenced code block of a Markdown page. */
export interface CodeBlock {
  readonly language: string
  /** The number of the first line after the fence, counted from 1. */
  readonly line: number
  readonly lines: readonly string[]
}

/** The fenced blocks of a Markdown page, in their order. */
export function codeBlocks(page: string): CodeBlock[] {
  const blocks: CodeBlock[] = []
  let open: { language: string; line: number; lines: string[] } | null = null
  for (const [index, line] of page.split('\n').entries()) {
    const fence = /^```(\w*)/.exec(line)
    if (fence === null) open?.lines.push(line)
    else if (open === null) open = { language: fence[1] ?? '', line: index + 2, lines: [] }
    else {
      blocks.push(open)
      open = null
    }
  }
  if (open !== null) throw new Error(`the block at line ${open.line} has no end`)
  return blocks
}

export interface Command {
  readonly line: number
  readonly text: string
}

/** Returns the commands of an `sh` block without comments and blanks, or the prompted lines of a `console` block. */
export function commandsOf({ language, line, lines }: CodeBlock): Command[] {
  const numbered = lines.map((text, index) => ({ line: line + index, text }))
  if (language === 'sh') return joined(numbered.filter(({ text }) => !/^\s*(#.*)?$/.test(text)))
  if (language !== 'console') return []
  return numbered.flatMap((command) =>
    command.text.startsWith('$ ') ? [{ ...command, text: command.text.slice(2) }] : []
  )
}

/** Joins each line that ends in a pipe or a backslash with the next one, as the shell does. */
function joined(lines: readonly Command[]): Command[] {
  const commands: Command[] = []
  for (const next of lines) {
    const last = commands.at(-1)
    if (last === undefined || !/[|\\]$/.test(last.text)) commands.push(next)
    else commands.splice(-1, 1, { ...last, text: `${last.text}\n${next.text}` })
  }
  return commands
}
