/**
 * Turns a JSON line of a node's log into its time, its level and its sentence. Only the fields that add something to the
 * sentence follow it. Any other output of the node stays as it is.
 */
export function showLogLine(line: string): string {
  const { time, level, node: _node, msg, ...fields } = parseObject(line)
  if (typeof time !== 'string' || typeof msg !== 'string') return line
  const said = new Set(wordsOf(msg))
  const details = Object.entries(fields)
    .map(([name, value]) => ({ name, text: showValue(value) }))
    .filter(({ text }) => wordsOf(text).some((word) => !said.has(word)))
    .map(({ name, text }) => `${name}: ${text}`)
  const sentence = `${new Date(time).toTimeString().slice(0, 8)} ${level}: ${msg}`
  return details.length === 0 ? sentence : `${sentence} (${details.join('; ')})`
}

function parseObject(line: string): Record<string, unknown> {
  try {
    return Object(JSON.parse(line))
  } catch {
    return {}
  }
}

function wordsOf(text: string): string[] {
  return text.match(/[\p{L}\p{N}]+/gu) ?? []
}

/** An error is shown as its message, without the stack. */
function showValue(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value ?? '')
  if (Array.isArray(value)) return value.map(showValue).join(', ')
  if ('message' in value) return showValue(value.message)
  return Object.entries(value)
    .map(([name, inner]) => `${name} ${showValue(inner)}`)
    .join(', ')
}
