const [quote = 0, backslash, comma, brace, bracket] = Buffer.from('"\\,{[')

/**
 * Whether a JSON text has more than about `valuesMax` values. It allocates nothing, so it can run before `JSON.parse`.
 * A size limit alone is not enough: three bytes of text become an object of about 60 bytes.
 */
export function hasTooManyValues(json: Uint8Array, valuesMax: number): boolean {
  if (json.length <= valuesMax) return false
  let values = 0
  for (let at = 0; at < json.length; at++) {
    const byte = json[at]
    if (byte === quote) at = endOfString(json, at)
    else if ((byte === comma || byte === brace || byte === bracket) && ++values > valuesMax)
      return true
  }
  return false
}

/** Returns the place of the quote that closes a string, or the length of the text. Most bytes of a batch are in its strings. */
function endOfString(json: Uint8Array, start: number): number {
  for (let end = json.indexOf(quote, start + 1); end >= 0; end = json.indexOf(quote, end + 1)) {
    let backslashes = 0
    while (json[end - 1 - backslashes] === backslash) backslashes++
    if (backslashes % 2 === 0) return end
  }
  return json.length
}
