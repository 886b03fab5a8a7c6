import { type ComponentChildren, createContext, type HTMLAttributes, toChildArray } from 'preact'
import { useContext } from 'preact/hooks'
import { EmptyNote } from './text.tsx'

const Headings = createContext<readonly string[]>([])

/** A table whose children are its rows. Without rows, it shows the `emptyText` if there is one. */
export function DataTable({
  head,
  emptyText,
  isWide,
  children
}: {
  head: string[]
  emptyText?: string
  /** The columns do not fit a phone, so a row wraps there, and each value has its heading beside it. */
  isWide?: boolean
  children: ComponentChildren
}) {
  if (emptyText && toChildArray(children).length === 0) return <EmptyNote text={emptyText} />
  return (
    <table class={isWide ? 'wide' : undefined}>
      <thead>
        <tr>
          {head.map((text) => (
            <th scope="col">{text}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        <Headings.Provider value={head}>{children}</Headings.Provider>
      </tbody>
    </table>
  )
}

/** A row whose first cell names its subject. */
export function TableRow({ cells: [subject, ...values] }: { cells: ComponentChildren[] }) {
  const headings = useContext(Headings)
  return (
    <tr>
      <th scope="row">{subject}</th>
      {values.map((value, i) => (
        <td data-heading={headings[i + 1]}>{value}</td>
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
