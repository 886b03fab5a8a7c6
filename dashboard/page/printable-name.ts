/**
 * Shows the names of buckets and keys so that two names never look the same because of characters that cannot be seen. Such a
 * character becomes an escape like `\u{20}`.
 */

/** The Arabic and Persian letters that connect to the letter after them. */
const connectingLetter = String.raw`[\u0626\u0628\u062a-\u062e\u0633-\u063f\u0641-\u0647\u0649\u064a\u0678-\u0687\u069a-\u06bf\u06c1\u06c2\u06cc\u06ce\u06d0\u06d1]`
/** The viramas of Devanagari, Bengali, Kannada, Malayalam and Sinhala. */
const virama = String.raw`[\u094d\u09cd\u0ccd\u0d4d\u0dca]`

/** The places where an invisible character changes what the reader sees, so that it can stay as it is written. */
const withVisibleEffect = [
  String.raw`\p{RGI_Emoji}`,
  String.raw`\u200c(?<=${connectingLetter}\p{M}*.)(?=[[\p{Script=Arabic}&&\p{Lo}]--\u0621])`,
  String.raw`[\u200c\u200d](?<=${virama}.)(?=[\p{Lo}&&[\u0900-\u0dff]])`,
  ' (?<=[^ ].)(?=[^ ])'
].join('|')

/** Invisible characters, white space, and a backslash that would look like the start of an escape. */
const misleading = String.raw`[\p{Cc}\p{Cf}\p{Cs}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]|\\(?=u\{)`

const special = new RegExp(`(${withVisibleEffect})|${misleading}`, 'gv')
/** A character with the marks or the Hangul letters that combine with it. */
const combination = /\P{M}[\p{M}\u1160-\u11ff]*/gu

export function printableName(name: string): string {
  return (
    name
      .replace(special, (found, kept: string | undefined) => kept ?? escaped(found))
      // A letter with a separate accent looks like the single character that has both.
      .replace(combination, (found) =>
        found.normalize() === found ? found : found.replace(/[^ -~]/gu, escaped)
      )
  )
}

/** Formats `bucket/key`. A slash in the name of the bucket is escaped, so that the first slash ends that name. */
export function printableAddress({ bucket, key }: { bucket: string; key: string }): string {
  return `${printableName(bucket).replaceAll('/', escaped)}/${printableName(key)}`
}

function escaped(character: string): string {
  return `\\u{${character.codePointAt(0)?.toString(16)}}`
}
