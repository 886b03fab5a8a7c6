import type { ButtonHTMLAttributes } from 'preact'
import { type ActionToConfirm, useDialogs } from './dialogs.tsx'

/** A button that asks for a confirmation, and runs its action if the user gives it. */
export function ConfirmButton(
  props: ButtonHTMLAttributes<HTMLButtonElement> & { confirmation: ActionToConfirm }
) {
  const { confirmation, ...attributes } = props
  const { confirm } = useDialogs()
  // The dialog opens only for a new object.
  return <button type="button" onClick={() => confirm({ ...confirmation })} {...attributes} />
}
