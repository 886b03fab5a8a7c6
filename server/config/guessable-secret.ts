import { cleanSecret } from '../../core/typed-text.ts'

/** The beginning of `deploy/secrets/published-secret`, with which the open Compose files start without preparation. */
const publishedPrefix = 'this secret is published with the sources'

const charactersMin = 16

/** Matches `${NAME}`, `$NAME`, `$(COMMAND)`, `%NAME%` and `{{ TEMPLATE }}`. */
const variable = /\$\{.+\}|^\$\w+$|^\$\(.+\)$|^%\w+%$|\{\{.+\}\}/
/** Matches the usual paths. Base64 may begin with a slash too, but it has capital letters and no dot. */
const path = /^(\.{1,2}|~)\/|^\/[^A-Z]+$|^\/\S*[._-]\S*$/
const repetition = /^(.{1,15})\1+$/s

export function isPublishedSecret(secret: string): boolean {
  return cleanSecret(secret).startsWith(publishedPrefix)
}

/** Whether a text is a variable that no shell or template has replaced with its value. */
export function isUnexpandedVariable(text: string): boolean {
  return variable.test(text.trim())
}

/** Says why a stranger could guess a secret, without showing it. Returns null if it may be random. */
export function whyGuessable(given: string): string | null {
  const secret = cleanSecret(given)
  if (isUnexpandedVariable(secret)) return 'is a variable that was not expanded'
  if (secret.length < charactersMin) return `has fewer than ${charactersMin} characters`
  if (path.test(secret)) return 'is the path of a file instead of its content'
  return repetition.test(secret) ? 'only repeats a few characters' : null
}
