import type { InputHTMLAttributes } from 'preact'

type NameInputProps = InputHTMLAttributes<HTMLInputElement> & {
  label: string
  onText?: (text: string) => void
}

/** A labelled field for a name, which the browser must not correct. */
export function NameInput({ label, onText, ...attributes }: NameInputProps) {
  return (
    <label>
      {label}
      <input
        spellcheck={false}
        autocapitalize="off"
        onInput={(event) => onText?.(event.currentTarget.value)}
        {...attributes}
      />
    </label>
  )
}
