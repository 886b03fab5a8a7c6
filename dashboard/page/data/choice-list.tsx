import type { TargetedKeyboardEvent } from 'preact'
import { useState } from 'preact/hooks'
import { printableName } from '../printable-name.ts'

export interface ChoiceListProps {
  id: string
  label: string
  choices: readonly { name: string; detail: string }[]
  current: string | undefined
  onChoose: (name: string) => void
}

/** A list with one button for each bucket or key. It is a single stop for Tab, and the arrow keys, Home and End move within it. */
export function ChoiceList({ id, label, choices, current, onChoose }: ChoiceListProps) {
  const [focused, setFocused] = useState<string | null>(null)
  const names = choices.map(({ name }) => name)
  const tabStop = [focused, current].find((name) => name && names.includes(name)) ?? names[0]
  return (
    <div role="toolbar" aria-label={label} aria-orientation="vertical" onKeyDown={moveFocus}>
      <ul id={id} class="choices">
        {choices.map(({ name, detail }) => (
          <li key={name}>
            <button
              type="button"
              tabIndex={name === tabStop ? 0 : -1}
              aria-current={name === current ? 'true' : undefined}
              onFocus={() => setFocused(name)}
              onClick={() => onChoose(name)}
            >
              <span>{printableName(name)}</span>
              <small>{detail}</small>
            </button>
          </li>
        ))}
      </ul>
    </div>
  )
}

function moveFocus(event: TargetedKeyboardEvent<HTMLElement>): void {
  if (event.altKey || event.ctrlKey || event.metaKey) return
  const buttons = [...event.currentTarget.querySelectorAll('button')]
  const at = buttons.findIndex((button) => button.matches(':focus'))
  const to = { ArrowUp: at - 1, ArrowDown: at + 1, Home: 0, End: buttons.length - 1 }[event.key]
  if (to === undefined) return
  event.preventDefault()
  buttons[to]?.focus()
}
