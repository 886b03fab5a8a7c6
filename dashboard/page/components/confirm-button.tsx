import type { ButtonHTMLAttributes } from 'preact'
import { type ActionToConfirm, useDialogs } from './dialogs.tsx'

/** A button that asks for a confirmation, and runs its action if the user gives it. */
export function ConfirmButton({
  confirmation,
  ...attributes
}: ButtonHTMLAttributes<HTMLButtonElement> & { confirmation: ActionToConfirm }) {
  const { confirm } = useDialogs()
  // The dialog opens only for a new object.
  return <button type="button" onClick={() => confirm({ ...confirmation })} {...attributes} />
}
