/**
 * The text of a value in a text area. A text area turns every line end into `\n`, and cannot show a byte order mark, so both are
 * kept beside the text. An edit then changes only the bytes that the user has changed.
 */
export interface EditedText {
  readonly byteOrderMark: '' | '\ufeff'
  readonly text: string
  /** For each `\n` of the text, the line end that it stands for. */
  readonly lineEnds: readonly string[]
  /** The line end of a new line, which is the first one of the stored value. */
  readonly newLineEnd: string
}

const lineEnd = /\r\n?|\n/g

export function editedTextOf(stored: string): EditedText {
  const byteOrderMark = stored.startsWith('\ufeff') ? '\ufeff' : ''
  const lineEnds = stored.match(lineEnd) ?? []
  const text = stored.slice(byteOrderMark.length).replaceAll(lineEnd, '\n')
  return { byteOrderMark, text, lineEnds, newLineEnd: lineEnds[0] ?? '\n' }
}

/** Applies one input, after which the text area has this text. The caret tells which of several equal lines has changed. */
export function afterInput(edited: EditedText, text: string, caret: number): EditedText {
  const { text: old, lineEnds, newLineEnd } = edited
  const shorter = Math.min(old.length, text.length)
  const startMax = Math.min(shorter, caret - (text.length - shorter))
  let start = 0
  while (start < startMax && old[start] === text[start]) start++
  let end = 0
  while (start + end < shorter && old.at(-1 - end) === text.at(-1 - end)) end++
  const breaksIn = (from: number, to: number) => text.slice(from, to).split('\n').length - 1
  const before = lineEnds.slice(0, breaksIn(0, start))
  const added = Array<string>(breaksIn(start, text.length - end)).fill(newLineEnd)
  const after = lineEnds.slice(lineEnds.length - breaksIn(text.length - end, text.length))
  return { ...edited, text, lineEnds: before.concat(added, after) }
}

export function storedTextOf({ byteOrderMark, text, lineEnds }: EditedText): string {
  const lines = text.split('\n').map((line, i) => line + (lineEnds[i] ?? ''))
  return byteOrderMark + lines.join('')
}
