import { type ComponentChildren, createContext, type TargetedSubmitEvent } from 'preact'
import { useContext, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { messageOf } from '../../../core/errors.ts'
import type { PageRoute } from '../hooks/use-route.ts'

/** An action that runs only after the user has confirmed it. */
export interface ActionToConfirm {
  readonly title: string
  readonly text: string
  /** Shown below the text. It may contain form fields. */
  readonly details?: ComponentChildren
  /** A statement that the user has to tick first. */
  readonly acknowledgement?: string
  /** The label of the button that runs the action. */
  readonly action: string
  /** Why the user is asked again. */
  readonly error?: string
  /**
   * Resolves with the message of success, or with null after it has asked for another confirmation.
   * If it rejects, the dialog stays open and shows the error.
   */
  run(fields: FormData): Promise<string | null>
}

interface Dialogs {
  confirm(confirmation: ActionToConfirm): void
  /** Shows a message for a few seconds. */
  toast(text: string): void
  /** How often the dialog of confirmation has closed. */
  readonly closedCount: number
}

const toastMs = { min: 6000, perCharacter: 120 }

const DialogContext = createContext<Dialogs>({ confirm() {}, toast() {}, closedCount: 0 })

export function useDialogs(): Dialogs {
  return useContext(DialogContext)
}

/** A dialog belongs to the route on which the user has asked for it, and closes with the next navigation. */
export function DialogProvider({
  route,
  children
}: {
  route: PageRoute
  children: ComponentChildren
}) {
  const [confirmation, setConfirmation] = useState<ActionToConfirm | null>(null)
  // An object, so that a repeated text restarts the timer.
  const [message, setMessage] = useState<{ text: string } | null>(null)
  const [closedCount, setClosedCount] = useState(0)
  const toast = (text: string) => setMessage({ text })
  const dialog = useRef<HTMLDialogElement>(null)
  const latestRoute = useRef(route)
  latestRoute.current = route

  /** A caller may first wait for a response, and the user may have left its view by then. */
  function confirm(asked: ActionToConfirm): void {
    if (route === latestRoute.current) setConfirmation(asked)
    else if (asked.error) toast(asked.error)
  }

  useLayoutEffect(() => dialog.current?.close(), [route])

  // The dialog opens for each new confirmation, which is also the key of the form, so that the form starts fresh.
  useLayoutEffect(() => {
    dialog.current?.showModal()
    dialog.current?.scrollTo(0, 0)
  }, [confirmation])

  useEffect(() => {
    if (message === null) return undefined
    const shownMs = Math.max(toastMs.min, toastMs.perCharacter * message.text.length)
    const timer = setTimeout(() => setMessage(null), shownMs)
    return () => clearTimeout(timer)
  }, [message])

  return (
    <DialogContext.Provider value={{ confirm, toast, closedCount }}>
      {children}
      {confirmation && (
        <dialog
          id="confirm"
          aria-labelledby="confirm-title"
          ref={dialog}
          onClose={() => setClosedCount((n) => n + 1)}
        >
          <ConfirmForm
            key={confirmation}
            confirmation={confirmation}
            close={() => dialog.current?.close()}
          />
        </dialog>
      )}
      <p id="toast" role="status">
        {message?.text}
      </p>
    </DialogContext.Provider>
  )
}

function ConfirmForm({
  confirmation,
  close
}: {
  confirmation: ActionToConfirm
  close: () => void
}) {
  const { title, text, details, acknowledgement, action } = confirmation
  const { toast } = useDialogs()
  const errorLine = useRef<HTMLParagraphElement>(null)
  const form = useRef<HTMLFormElement>(null)
  const [isRunning, setRunning] = useState(false)
  const [error, setError] = useState(confirmation.error ?? '')

  useEffect(() => {
    if (error !== '') errorLine.current?.scrollIntoView({ block: 'nearest' })
  }, [error])

  async function submit(event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> {
    event.preventDefault()
    if (isRunning) return
    setRunning(true)
    // The action goes on if its dialog closes, and another dialog may be open when it ends.
    const isShown = () => form.current?.checkVisibility() === true
    try {
      const message = await confirmation.run(new FormData(event.currentTarget))
      if (message === null) return
      if (isShown()) close()
      toast(message)
    } catch (thrown) {
      if (isShown()) setError(messageOf(thrown))
      else toast(`"${action}" has failed: ${messageOf(thrown)}`)
      setRunning(false)
    }
  }

  return (
    <form method="dialog" ref={form} onSubmit={submit}>
      <h2 id="confirm-title">{title}</h2>
      <p>{text}</p>
      {details}
      {acknowledgement && (
        <label class="acknowledgement">
          <input type="checkbox" id="acknowledged" required /> {acknowledgement}
        </label>
      )}
      <p id="confirm-error" class="error" role="alert" ref={errorLine}>
        {error}
      </p>
      <div class="dialog-buttons">
        <button type="button" id="confirm-cancel" onClick={close}>
          Back
        </button>
        <button type="submit" id="confirm-go" class="primary" aria-disabled={isRunning}>
          {action}
        </button>
      </div>
    </form>
  )
}
