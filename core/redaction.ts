import { cleanSecret } from './typed-text.ts'

export const redacted = '[redacted]'

/** The shortest secret that is redacted. A shorter one would also match ordinary words. */
const secretCharactersMin = 8
/** The secrets of this process, the longest first. One list serves all logs, because they share the output. */
const secrets: string[] = []

const privateKey = /-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]*/g
/**
 * Matches the credentials in a URL. A secret key of S3 may contain slashes, but a port followed by a path must not
 * match.
 */
const urlCredentials = /(?<=:\/\/)(?:[^\s@:/]*:(?!\d+\/)[^\s@]{1,200}|[^\s@/]+)(?=@)/g
const secretParameter =
  /(?<=[?&;][\w-]{0,32}(?:secret|token|password|signature|credential|key)[\w-]{0,16}=)[^\s&"]+/gi
/**
 * Matches words that may be the secret of an access token, which has 43 random characters of base64url. A hexadecimal
 * digest differs from such a secret by having no capital letters.
 */
const longWord = /[\w-]{43,}/g
const accessToken = /(?<=[0-9a-f]{16}\.)[\w-]{20,}/g

/** Makes `redact` remove this secret, also in its percent-encoded form. */
export function registerSecret(secret: string | null | undefined): void {
  if (typeof secret !== 'string' || secret.length < secretCharactersMin) return
  const forms = [
    secret,
    cleanSecret(secret) || secret,
    encodeURIComponent(secret.toWellFormed()),
    JSON.stringify(secret).slice(1, -1)
  ]
  for (const form of forms) if (!secrets.includes(form)) secrets.push(form)
  secrets.sort((a, b) => b.length - a.length)
}

/** Removes the registered secrets from a text, and everything that has the form of a credential. */
export function redact(text: string): string {
  if (text.length < secretCharactersMin) return text
  return secrets
    .reduce((rest, secret) => rest.replaceAll(secret, redacted), text)
    .replace(privateKey, redacted)
    .replace(urlCredentials, redacted)
    .replace(secretParameter, redacted)
    .replace(accessToken, redacted)
    .replace(longWord, (word) => (/[a-z]/.test(word) && /[A-Z]/.test(word) ? redacted : word))
}

/**
 * Formats the path of a secret's file for a message. The setting may hold the secret itself by mistake, so a text that
 * is not clearly a path is cut short.
 */
export function shownSecretFile(path: string): string {
  const isClear = path.length < 16 || /^\.{0,2}\/[^+=]*$/.test(path)
  return isClear ? path : `the file ${path.slice(0, 4)}…`
}
