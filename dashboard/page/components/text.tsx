/** The kinds of paragraphs. Preact turns every string into a text node, so user data is never parsed as markup. */

import type { ComponentChildren } from 'preact'

/** A message of the node, which puts commands between backticks. */
export function WithCode({ text }: { text: string }) {
  return text.split('`').map((part, i) => (i % 2 === 1 ? <code>{part}</code> : part))
}

export function Note({ children }: { children: ComponentChildren }) {
  return <p class="quiet">{children}</p>
}

/** Says why a list is empty. */
export function EmptyNote({ text }: { text: string }) {
  return (
    <p class="empty">
      <WithCode text={text} />
    </p>
  )
}

/** A warning. An empty text shows nothing. */
export function Notice({ text }: { text: string }) {
  return text === '' ? null : (
    <p class="notice">
      <WithCode text={text} />
    </p>
  )
}

/** Says why a view could not be loaded. An empty text shows nothing. */
export function ViewError({ text }: { text: string }) {
  return text === '' ? null : (
    <div role="alert">
      <Notice text={text} />
    </div>
  )
}
