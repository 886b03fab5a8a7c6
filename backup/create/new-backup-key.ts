import { AnnealError } from '../../core/errors.ts'
import { cleanSecret } from '../../core/typed-text.ts'
import { mayBeBackupKey } from '../format/encryption.ts'

/** A variable or a placeholder that nothing has replaced, or the bare name of a variable. */
const placeholder =
  /\$\{\w+(:?[-?].*)?\}|^\$\w+(\/|$)|^\$\(.*\)$|^`.*`$|^\{\{.*\}\}$|^<.*>$|^%\w+(%$|\/)|^(env:)?[A-Z]+(_[A-Z0-9]+)+$/
const pathCharacters = /^@?[\p{L}\w.~:/\\ -]+$/u
const fileExtension = /\.[a-z][a-z0-9]{1,5}$/

/**
 * Refuses to encrypt with a text that only names the key: anyone could guess it, and the real key would not open the backup.
 * Reading takes any key, because earlier releases have encrypted with such texts.
 *
 * Errors: `bad_parameter`. The message does not quote the text.
 */
export function checkNewBackupKey(given: string): void {
  const key = cleanSecret(given)
  if (!mayBeBackupKey(key))
    throw new AnnealError(
      'bad_parameter',
      'the backup key must have at least 32 characters besides white space, so no backup was made'
    )
  if (!placeholder.test(key) && !isPath(key)) return
  throw new AnnealError(
    'bad_parameter',
    'the backup key looks like a path or a variable, and not like a random text, so no backup was made. Give the key itself, or name its file with ANNEAL_BACKUP__KEY_FILE or --key-file. Backups that were made with this text open only with this text, so the real key needs a new target'
  )
}

/** A key in base64 may have slashes too, even at its start. But it has no other punctuation of paths, and many capitals. */
function isPath(text: string): boolean {
  if (!pathCharacters.test(text)) return false
  if (fileExtension.test(text)) return true
  const capitals = text.replace(/[^A-Z]/g, '').length
  return /[/\\]/.test(text) && (/[^A-Za-z0-9/]/.test(text) || capitals < text.length / 8)
}
