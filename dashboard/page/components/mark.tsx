const glyphs = { good: '✓', bad: '✕', warn: '!', busy: '↻', idle: '·' }

export interface MarkProps {
  readonly tone: keyof typeof glyphs
  readonly text: string
}

/** A status with a glyph, so that it does not depend on colour alone. */
export function Mark({ tone, text }: MarkProps) {
  return (
    <span class={`mark ${tone}`}>
      <span aria-hidden="true">{glyphs[tone]}</span> {text}
    </span>
  )
}

const outcomeTones = new Map<string, MarkProps['tone']>([
  ['done', 'good'],
  ['resolved', 'good'],
  ['running', 'busy'],
  ['failed', 'bad'],
  ['raised', 'bad']
])

/** The outcome of a job or of an event of the history. */
export function OutcomeMark({ outcome }: { outcome: string }) {
  return <Mark tone={outcomeTones.get(outcome) ?? 'warn'} text={outcome} />
}
