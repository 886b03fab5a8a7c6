/**
 * Shows a stored value. Any client may have written it, so it only ever becomes a text node, or the source of an image
 * element, in which a browser runs no script.
 */

import type { ComponentChildren, JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { parseObject } from '../../../client/client-error.ts'
import type { Sibling } from '../../../client/types.ts'
import { toBase64 } from '../../../client/values.ts'
import { collectionTypeOf, parseCollection } from '../../../core/collection-json.ts'
import { showSize } from '../../../core/wording.ts'
import { DataTable, TableRow } from '../components/table.tsx'
import { Note } from '../components/text.tsx'
import { commaList, shortEtag, timeText } from '../format.ts'
import { printableName } from '../printable-name.ts'
import { textOfBytes } from './text-of-bytes.ts'

/** One way to show a value. */
interface ValueForm {
  readonly label: string
  readonly content: ComponentChildren
}

const charactersShown = 100_000
const membersShown = 1000
const cellCharactersShown = 1000
const hexBytesShown = 2048
const hexBytesPerLine = 8
const indentDepthMax = 20

const collectionTables = {
  hash: { label: 'Hash', head: ['Field', 'Value'] },
  set: { label: 'Set', head: ['Member'] },
  zset: { label: 'Sorted set', head: ['Member', 'Score'] }
}

/** The types of images, by the start of their base64. */
const imageSignatures = { iVBORw0KGg: 'image/png', '/9j/': 'image/jpeg', R0lGOD: 'image/gif' }

/** Shows a value in one of the forms that fit it, with a switch between them, and its metadata. */
export function ValueView({ stored }: { stored: Sibling }): JSX.Element {
  const forms = useMemo(() => formsOf(stored), [stored])
  const [chosen, choose] = useState(0)
  const facts = commaList(
    stored.contentType,
    showSize(stored.value.length),
    `version ${shortEtag(stored.etag)}`,
    `written ${timeText(stored.lastModified)}`,
    stored.expires !== null && `expires ${timeText(stored.expires)}`
  )
  return (
    <>
      <div class="actions">
        <div class="switch" role="group" aria-label="Show as">
          {forms.map(({ label }, i) => (
            <button type="button" aria-pressed={i === chosen} onClick={() => choose(i)}>
              {label}
            </button>
          ))}
        </div>
        <button type="button" onClick={() => download(stored.value)}>
          Download
        </button>
      </div>
      <div key={chosen}>{forms[chosen]?.content}</div>
      <Note>{facts}</Note>
      {[...stored.meta].map(([name, text]) => (
        <Note>
          {name}: {printableName(text)}
        </Note>
      ))}
    </>
  )
}

/** Returns the forms that fit a value, the most specific one first. */
function formsOf({ value: bytes, contentType }: Sibling): ValueForm[] {
  const text = textOfBytes(bytes)
  const json = text === null ? null : indentJson(text)
  return [
    collectionForm(contentType, bytes),
    imageForm(contentType, bytes),
    json === null ? null : textForm('JSON', json),
    text === null ? null : textForm('Text', text),
    hexForm(bytes)
  ].filter((form) => form !== null)
}

/** Returns null unless the value is a well-formed collection of Redis. */
function collectionForm(contentType: string, bytes: Uint8Array): ValueForm | null {
  const type = collectionTypeOf(contentType)
  const items = type && parseCollection(type, bytes)
  if (!type || !items) return null
  const { label, head } = collectionTables[type]
  const cellOf = (part: unknown) => {
    const text = typeof part === 'string' ? part : JSON.stringify(part)
    const start = printableName(text.slice(0, cellCharactersShown))
    return text.length > cellCharactersShown ? `${start}…` : start
  }
  try {
    // An item of a set is its member. An item of any other collection is a pair.
    const rows = items.slice(0, membersShown).map((item) => [item].flat().map(cellOf))
    const content = (
      <>
        <DataTable head={head}>
          {rows.map((cells) => (
            <TableRow cells={cells} />
          ))}
        </DataTable>
        {items.length > membersShown && (
          <Note>
            These are the first {membersShown} of {items.length}.
          </Note>
        )}
      </>
    )
    return { label, content }
  } catch {
    // `JSON.stringify` throws if a member is nested too deeply.
    return null
  }
}

/** Returns null unless the value is an image. */
function imageForm(contentType: string, bytes: Uint8Array): ValueForm | null {
  const base64 = toBase64(bytes)
  const declared = /^image\/[a-z0-9.+-]+/i.exec(contentType)?.[0]
  const detected = Object.entries(imageSignatures).find(([start]) => base64.startsWith(start))?.[1]
  const type = declared ?? detected
  if (type === undefined) return null
  // Unlike a blob URL, a data URL does not share the origin of this page.
  return {
    label: 'Image',
    content: <img src={`data:${type};base64,${base64}`} alt="The stored value" />
  }
}

function textForm(label: string, text: string): ValueForm {
  const start = text.slice(0, charactersShown)
  return { label, content: <Excerpt text={start} isWhole={text.length <= charactersShown} /> }
}

function hexForm(bytes: Uint8Array): ValueForm {
  const dump = hexDump(bytes.subarray(0, hexBytesShown))
  return { label: 'Hex', content: <Excerpt text={dump} isWhole={bytes.length <= hexBytesShown} /> }
}

function Excerpt({ text, isWhole }: { text: string; isWhole: boolean }) {
  return (
    <>
      <pre tabIndex={0}>{text}</pre>
      {!isWhole && <Note>This is only the start. Download the whole value.</Note>}
    </>
  )
}

/** Matches a string, an empty object or array, a punctuation mark, or white space. */
const jsonToken = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g

/** Indents a JSON object or array token by token, because `JSON.stringify` would round long numbers. Returns null for other texts. */
function indentJson(text: string): string | null {
  if (text.length > charactersShown || parseObject(text) === null) return null
  let depth = 0
  const newLine = (by: number) => {
    depth += by
    return `\n${'  '.repeat(Math.min(depth, indentDepthMax))}`
  }
  return text.replaceAll(jsonToken, (token) => {
    if (token === '{' || token === '[') return token + newLine(1)
    if (token === '}' || token === ']') return newLine(-1) + token
    if (token === ',') return token + newLine(0)
    return token === ':' ? ': ' : token.trim()
  })
}

function hexDump(bytes: Uint8Array): string {
  const hexWidth = 'ff '.length * hexBytesPerLine
  const lines: string[] = []
  for (let at = 0; at < bytes.length; at += hexBytesPerLine) {
    const line = [...bytes.subarray(at, at + hexBytesPerLine)]
    const offset = at.toString(16).padStart(4, '0')
    const hex = line.map((byte) => byte.toString(16).padStart(2, '0')).join(' ')
    const plain = String.fromCharCode(...line).replaceAll(/[^ -~]/g, '.')
    lines.push(`${offset} ${hex.padEnd(hexWidth)}${plain}`)
  }
  return lines.join('\n')
}

function download(bytes: Uint8Array): void {
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob([bytes.slice()], { type: 'application/octet-stream' }))
  link.download = 'value'
  link.click()
  URL.revokeObjectURL(link.href)
}
