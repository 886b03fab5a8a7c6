const [quote, backslash, comma, brace, bracket] = Buffer.from('"\\,{[')

/**
 * Whether a JSON text has more than about `valuesMax` values. It allocates nothing, so it can run before `JSON.parse`.
 * A size limit alone is not enough: three bytes of text become an object of about 60 bytes.
 */
export function hasTooManyValues(json: Uint8Array, valuesMax: number): boolean {
  if (json.length <= valuesMax) return false
  let values = 0
  let isInString = false
  for (let at = 0; at < json.length; at++) {
    const byte = json[at]
    if (byte === quote) isInString = !isInString
    else if (isInString) at += byte === backslash ? 1 : 0
    else if ((byte === comma || byte === brace || byte === bracket) && ++values > valuesMax)
      return true
  }
  return false
}
