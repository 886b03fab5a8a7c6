import { type ComponentChildren, type HTMLAttributes, toChildArray } from 'preact'
import { EmptyNote } from './text.tsx'

/** A table whose children are its rows. Without rows, it shows the `emptyText` if there is one. */
export function DataTable({
  head,
  emptyText,
  children
}: {
  head: string[]
  emptyText?: string
  children: ComponentChildren
}) {
  if (emptyText && toChildArray(children).length === 0) return <EmptyNote text={emptyText} />
  return (
    <table>
      <thead>
        <tr>
          {head.map((text) => (
            <th scope="col">{text}</th>
          ))}
        </tr>
      </thead>
      <tbody>{children}</tbody>
    </table>
  )
}

/** A row whose first cell names its subject. */
export function TableRow({ cells: [subject, ...values] }: { cells: ComponentChildren[] }) {
  return (
    <tr>
      <th scope="row">{subject}</th>
      {values.map((value) => (
        <td>{value}</td>
      ))}
    </tr>
  )
}

export type ScrollKind = 'tall' | 'events' | undefined

/** A region that the keyboard can scroll. It needs a label. */
export function ScrollRegion({
  kind,
  ...attributes
}: HTMLAttributes<HTMLDivElement> & { kind?: ScrollKind }) {
  return <div class={`scroll ${kind ?? ''}`} tabIndex={0} role="region" {...attributes} />
}
