export const redacted = '[redacted]'

/** A shorter secret would also match ordinary words. */
const secretCharactersMin = 8
/** The secrets of this process, the longest first. One list serves all logs, because they share the output. */
const secrets: string[] = []

const privateKey = /-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]*/g
/** A secret key of S3 may contain slashes, but a port and a path are no password. */
const urlCredentials = /(?<=:\/\/)(?:[^\s@:/]*:(?!\d+\/)[^\s@]{1,200}|[^\s@/]+)(?=@)/g
const secretParameter =
  /(?<=[?&;][\w-]{0,32}(?:secret|token|password|signature|credential|key)[\w-]{0,16}=)[^\s&"]+/gi
/** The secret of an access token has 43 random characters of base64url. A digest has no capital letters. */
const longWord = /[\w-]{43,}/g
const accessToken = /(?<=[0-9a-f]{16}\.)[\w-]{20,}/g

/** Makes `redact` remove this secret, also in its percent-encoded form. */
export function registerSecret(secret: string | null | undefined): void {
  if (typeof secret !== 'string' || secret.length < secretCharactersMin) return
  const forms = [
    secret,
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

/** A setting that names the file of a secret may hold the secret itself by mistake, so only a clear path is shown. */
export function shownSecretFile(path: string): string {
  const isClear = path.length < 16 || /^\.{0,2}\/[^+=]*$/.test(path)
  return isClear ? path : `the file ${path.slice(0, 4)}…`
}
