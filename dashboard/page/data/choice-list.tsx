import { printableName } from '../printable-name.ts'

export interface ChoiceListProps {
  id: string
  choices: readonly { name: string; detail: string }[]
  current: string | undefined
  onChoose: (name: string) => void
}

/** A list with one button for each bucket or key. */
export function ChoiceList({ id, choices, current, onChoose }: ChoiceListProps) {
  return (
    <ul id={id} class="choices">
      {choices.map(({ name, detail }) => (
        <li key={name}>
          <button
            type="button"
            aria-current={name === current ? 'true' : undefined}
            onClick={() => onChoose(name)}
          >
            <span>{printableName(name)}</span>
            <small>{detail}</small>
          </button>
        </li>
      ))}
    </ul>
  )
}
