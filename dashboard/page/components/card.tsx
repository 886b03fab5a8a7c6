import type { ComponentChildren, HTMLAttributes } from 'preact'

interface CardProps extends HTMLAttributes<HTMLElement> {
  heading: string
  /** The id of the heading, which labels the card. */
  headingId: string
  /** Notes and buttons beside the heading. */
  aside?: ComponentChildren
}

export function Card({ heading, headingId, aside, children, ...attributes }: CardProps) {
  const title = <h2 id={headingId}>{heading}</h2>
  return (
    <section class="card" aria-labelledby={headingId} {...attributes}>
      {aside === undefined ? (
        title
      ) : (
        <div class="card-head">
          {title}
          {aside}
        </div>
      )}
      {children}
    </section>
  )
}
