/** Reads text that people have typed or saved. */

// A lenient decoder would map different invalid keys or secrets to the same text.
const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Returns null unless the bytes are UTF-8 without a NUL, which is how UTF-16 looks. A byte order mark stays in the text. */
export function exactUtf8(bytes: Uint8Array): string | null {
  try {
    const text = strict.decode(bytes)
    return text.includes('\0') ? null : text
  } catch {
    return null
  }
}

/** Like `exactUtf8`, without a byte order mark. */
export function utf8Text(bytes: Uint8Array): string | null {
  return exactUtf8(bytes)?.replace(/^\ufeff/, '') ?? null
}

/** Removes what editors and shells add to a secret unseen: white space and marks at its ends, and the carriage returns of its lines. */
export function cleanSecret(text: string): string {
  return text.replaceAll('\r\n', '\n').replace(/^[\s\p{Cf}]+|(?<![\s\p{Cf}])[\s\p{Cf}]+$/gu, '')
}

/** Matches a number such as 86.400, whose point may separate its thousands. */
const thousandsPointPattern = '(?<![0-9.])[1-9][0-9]{0,2}\\.[0-9]{3}(?![0-9])'
export const thousandsPointAdvice =
  'its point may separate thousands, so leave the point out, or write fewer or more than three decimals'
/** Matches a number with optional decimals that has only one reading. */
export const decimalPattern = `(?!${thousandsPointPattern})[0-9]+(?:\\.[0-9]+)?`

export function hasThousandsPoint(text: string): boolean {
  return new RegExp(thousandsPointPattern).test(text)
}

/** Matches a path with `~`, `$HOME`, `%HOME%` or any kind of quotes, which no shell has replaced, or behind an invisible mark. */
export const unexpandedPathPattern =
  '^[~`´\\p{Quotation_Mark}\\p{Cf}]|\\$[A-Za-z_{(]|%[A-Za-z_]{3,}%'
export const unexpandedPathAdvice =
  'no shell replaces ~ or a variable such as $HOME here, or removes quotes, so write the directory out'

export function isUnexpandedPath(path: string): boolean {
  return new RegExp(unexpandedPathPattern, 'u').test(path)
}
