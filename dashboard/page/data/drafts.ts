/**
 * The edits that are not saved yet, one for each key. They stay in memory wherever the user goes within the page, and the browser
 * asks before it leaves the page.
 */

import { useLayoutEffect, useState } from 'preact/hooks'
import type { Sibling } from '../../../client/types.ts'
import { type EditedText, editedTextOf, storedTextOf } from './edited-text.ts'
import type { KeyAddress, KeyContent, NewValue } from './key-requests.ts'
import { textOfBytes } from './text-of-bytes.ts'

/** What the user can change in the editor. */
export interface DraftFields {
  /** Null if the value is binary. */
  readonly edited: EditedText | null
  readonly file: File | null
  readonly contentType: string
}

export interface Draft extends DraftFields {
  readonly name: KeyAddress
  /** The value to start from, or null for a new key. */
  readonly basedOn: Sibling | null
  readonly bucketType: NewValue['bucketType']
  /** The versions of the key when the edit began. */
  readonly versions: string
  /** The fields when the edit began. */
  readonly original: DraftFields
}

let drafts: readonly Draft[] = []
const listeners = new Set<(drafts: readonly Draft[]) => void>()

export function useDrafts(): readonly Draft[] {
  const [, listener] = useState(drafts)
  useLayoutEffect(() => {
    listeners.add(listener)
    return () => void listeners.delete(listener)
  }, [])
  return drafts
}

export function draftOf(name: KeyAddress): Draft | null {
  return drafts.find((draft) => isSameKey(draft.name, name)) ?? null
}

export function isSameKey(a: KeyAddress, b: KeyAddress): boolean {
  return a.bucket === b.bucket && a.key === b.key
}

export function startDraft(
  name: KeyAddress,
  bucketType: Draft['bucketType'],
  content: KeyContent,
  basedOn: Sibling | null
): void {
  const text = basedOn === null ? '' : textOfBytes(basedOn.value)
  const edited = text === null ? null : editedTextOf(text)
  const contentType = basedOn?.contentType ?? 'text/plain; charset=utf-8'
  const original = { edited, file: null, contentType }
  const draft = {
    name,
    basedOn,
    bucketType,
    versions: versionsOf(content),
    original,
    edited,
    file: null,
    contentType
  }
  publish([...drafts.filter((other) => !isSameKey(other.name, name)), draft])
}

export function changeDraft(name: KeyAddress, change: Partial<DraftFields>): void {
  publish(drafts.map((draft) => (isSameKey(draft.name, name) ? { ...draft, ...change } : draft)))
}

export function discardDrafts(isDiscarded: (draft: Draft) => boolean): void {
  publish(drafts.filter((draft) => !isDiscarded(draft)))
}

/** Whether the draft holds anything that the user has entered. */
export function isChanged({ edited, file, contentType, original }: Draft): boolean {
  return (
    edited?.text !== original.edited?.text || file !== null || contentType !== original.contentType
  )
}

/** Whether the key has been written or deleted since the edit began. */
export function isOvertaken(draft: Draft, content: KeyContent): boolean {
  return draft.versions !== versionsOf(content)
}

export async function newValueOf(draft: Draft, content: KeyContent): Promise<NewValue> {
  const { edited, file, contentType, basedOn, bucketType, original } = draft
  // Another client may have changed the content type, which stays unless the user has entered one.
  const isKept =
    contentType === original.contentType && basedOn !== null && isOvertaken(draft, content)
  const rest = { contentType: isKept ? undefined : contentType, basedOn, bucketType }
  if (file !== null) return { body: new Uint8Array(await file.arrayBuffer()), ...rest }
  const isUntouched = edited === null || edited.text === original.edited?.text
  return { body: isUntouched ? (basedOn?.value ?? '') : storedTextOf(edited), ...rest }
}

function versionsOf({ values }: KeyContent): string {
  return values
    .map(({ etag }) => etag)
    .sort()
    .join()
}

function publish(changed: readonly Draft[]): void {
  drafts = changed
  if (drafts.some(isChanged)) window.addEventListener('beforeunload', askBeforeLeaving)
  else window.removeEventListener('beforeunload', askBeforeLeaving)
  for (const listener of listeners) listener(drafts)
}

function askBeforeLeaving(event: BeforeUnloadEvent): void {
  event.preventDefault()
}
