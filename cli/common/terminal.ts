import { styleText } from 'node:util'
import { pipeable, printable, printableJson } from './format.ts'

/** The environment and the standard streams of a command. Tests pass a fake. */
export interface Terminal {
  readonly env: Readonly<NodeJS.ProcessEnv>
  /** Whether stdout is a terminal. */
  readonly isInteractive: boolean
  readonly stdinIsInteractive: boolean
  readonly stderrIsInteractive: boolean
  readonly columns: number
  out(data: string | Uint8Array): Promise<void>
  /** Whether a write to stdout has failed, as after `| head` or on a full disk. */
  isOutClosed(): boolean
  err(text: string): void
  stdin(): AsyncIterable<Uint8Array>
}

export function processTerminal(): Terminal {
  const { stdin, stdout, stderr } = process
  let isReported = false
  let isOutClosed = false
  // EPIPE is normal, as in `anneal ring | head`. Other errors fail the command but let a demo clean up.
  const onError = ({ code, message }: NodeJS.ErrnoException) => {
    if (code === 'EPIPE' || isReported) return
    isReported = true
    process.exitCode = 1
    stderr.write(`anneal: the output could not be written: ${message}\n`)
  }
  for (const stream of [stdout, stderr]) stream.on('error', onError)
  return {
    env: process.env,
    isInteractive: stdout.isTTY === true,
    stdinIsInteractive: stdin.isTTY === true,
    stderrIsInteractive: stderr.isTTY === true,
    // Some terminals report 0 columns.
    columns: stdout.columns || 80,
    out: (data) =>
      new Promise((resolve) =>
        stdout.write(data, (error) => {
          isOutClosed ||= Boolean(error)
          resolve()
        })
      ),
    isOutClosed: () => isOutClosed,
    err: (text) => void stderr.write(text),
    stdin: () => stdin
  }
}

/** Handles the signals that ask a process to stop. Returns a function that removes the handler. */
export function onStopSignal(handler: (signal: NodeJS.Signals) => void): () => void {
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
  for (const signal of signals) process.on(signal, handler)
  return () => {
    for (const signal of signals) process.off(signal, handler)
  }
}

/** Moves the cursor to the start of its line, and erases the line. */
export const clearLine = '\r\u001b[K'

const colors = { good: 'green', warning: 'yellow', bad: 'red' } as const

export type Paint = (tone: keyof typeof colors, text: string) => string

/** Whether to use colours and progress bars. See https://no-color.org. */
export function isStyled({ isInteractive, env }: Terminal): boolean {
  return isInteractive && !env['NO_COLOR']
}

export function painter(terminal: Terminal): Paint {
  return (tone, text) =>
    isStyled(terminal) ? styleText(colors[tone], text, { validateStream: false }) : text
}

/** Prepares a name or a value for stdout. A pipe gets the invisible characters too, or it would get the name of another key. */
export function forStdout({ isInteractive }: Terminal, text: string): string {
  // Text that looks like an escape is escaped too, so that no two names print alike.
  const plain = text.replaceAll('\\u{', '\\u{5c}u{')
  return isInteractive ? printable(plain) : pipeable(plain)
}

/** Joins fields with tabs, and escapes the tabs within them. */
export function tabbedLine(terminal: Terminal, fields: readonly string[]): string {
  return fields.map((field) => forStdout(terminal, field).replaceAll('\t', '\\u{9}')).join('\t')
}

export function showJson(document: unknown): string {
  const exact = (_: string, value: unknown) => (typeof value === 'bigint' ? String(value) : value)
  return `${printableJson(JSON.stringify(document, exact, 2))}\n`
}

/** Writes a line to stderr in the name of the program. The text may be untrusted. */
export function notify(terminal: Terminal, text: string): void {
  terminal.err(`anneal: ${printable(text)}\n`)
}
