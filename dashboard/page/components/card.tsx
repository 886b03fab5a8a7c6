import type { ComponentChildren, HTMLAttributes } from 'preact'
import { type ScrollKind, ScrollRegion } from './table.tsx'

interface CardProps extends HTMLAttributes<HTMLElement> {
  heading: string
  /** Notes and buttons beside the heading. */
  aside?: ComponentChildren
}

export function Card({ heading, aside, children, ...attributes }: CardProps) {
  return (
    <section class="card" aria-label={heading} {...attributes}>
      <div class="card-head">
        <h2>{heading}</h2>
        {aside}
      </div>
      {children}
    </section>
  )
}

/** A card whose content scrolls. `id` and `kind` belong to the scrolling region. */
export function ScrollCard({ id, kind, children, ...card }: CardProps & { kind?: ScrollKind }) {
  return (
    <Card {...card}>
      <ScrollRegion id={id} kind={kind} aria-label={card.heading}>
        {children}
      </ScrollRegion>
    </Card>
  )
}
