import { stripVTControlCharacters } from 'node:util'
import { isoTime, roughDuration } from '../../core/wording.ts'

/** The joiners within Persian words and emoji, and the tags of a flag such as that of Scotland. They change what a reader sees. */
const visibleJoiners =
  /(?<=[^\p{ASCII}\p{C}])[\u200c\u200d](?=[^\p{ASCII}\p{C}])|\u{1f3f4}[\u{e0061}-\u{e007a}]+\u{e007f}/u
const unprintable = new RegExp(`(${visibleJoiners.source})|[\\p{C}\\p{Zl}\\p{Zp}]`, 'gu')

/** Escapes control and invisible characters, so that untrusted text cannot move the cursor or forge a line. */
export function printable(text: string): string {
  return text.replaceAll(unprintable, (found, joiner?: string) => joiner ?? escaped(found))
}

/** Returns a text for a program to read. It escapes only control characters other than the tab, and what is not Unicode. */
export function pipeable(text: string): string {
  return text.replaceAll(/(?!\t)[\p{Cc}\p{Cs}]/gu, escaped)
}

/** Escapes the characters in JSON that `printable` would, in JSON's own way. The document stays equal. */
export function printableJson(json: string): string {
  const escapeUnit = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return json.replaceAll(unprintable, (found, joiner?: string) =>
    // A line end is part of the layout, because one in a string is escaped already.
    joiner !== undefined || found === '\n' ? found : found.split('').map(escapeUnit).join('')
  )
}

function escaped(character: string): string {
  return `\\u{${character.codePointAt(0)?.toString(16)}}`
}

/** Aligns cells in columns. Cells may contain colour codes. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [head, ...rows]
  const widths = head.map((_, column) =>
    Math.max(...lines.map((line) => visibleLength(line[column] ?? '')))
  )
  const pad = (cell: string, column: number) =>
    cell + ' '.repeat(Math.max((widths[column] ?? 0) - visibleLength(cell), 0))
  return joinLines(lines.map((line) => line.map(pad).join('  ').trimEnd()))
}

function visibleLength(cell: string): number {
  return [...stripVTControlCharacters(cell)].length
}

/** Formats an ISO time without its milliseconds. */
export function showIsoTime(time: string): string {
  return time.replace(/\.\d+Z$/, 'Z')
}

/** Ends each text with a newline, and joins them. */
export function joinLines(texts: readonly string[]): string {
  return texts.map((text) => `${text}\n`).join('')
}

/** The seconds from one ISO time to another, or until now. Never negative, although clocks differ. */
export function secondsSince(start: string, end = isoTime(Date.now())): number {
  return Math.max(0, Date.parse(end) - Date.parse(start)) / 1000
}

/** Formats the remaining time as one part of a line of progress, or as none if it is unknown. */
export function timeLeft(etaSeconds: number | null): string[] {
  return etaSeconds === null ? [] : [`${roughDuration(Math.ceil(etaSeconds))} left`]
}
