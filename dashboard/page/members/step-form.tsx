import type { JSX, TargetedSubmitEvent } from 'preact'
import { useState } from 'preact/hooks'
import type { ClusterSnapshot } from '../../api-types.ts'
import { NameInput } from '../components/name-input.tsx'
import { hostAndProcessGroups } from '../host-groups.ts'

type MembershipJson = ClusterSnapshot['membership']
type MemberJson = MembershipJson['members'][number]
type FieldName = 'node' | 'by' | 'zone' | 'weight' | 'replicas'

/** One kind of step of a membership change: its fields in the form, and its form in a request. */
interface StepKind {
  readonly label: string
  readonly fields: readonly FieldName[]
  /** Whether the step can apply to a node. */
  fits(member: MemberJson): boolean
  /** Returns the step's part of the request. */
  request(entered: (field: FieldName) => string): unknown
}

const isWaiting = ({ waiting }: MemberJson) => waiting
const hasJoined = ({ waiting }: MemberJson) => !waiting
const oneNode: StepKind['request'] = (entered) => [entered('node')]

const stepKinds = {
  join: { label: 'Join a waiting node', fields: ['node'], fits: isWaiting, request: oneNode },
  leave: { label: 'Let a member leave', fields: ['node'], fits: hasJoined, request: oneNode },
  remove: {
    label: 'Remove a dead node',
    fields: ['node'],
    fits: ({ up }) => !up,
    request: oneNode
  },
  replace: {
    label: 'Replace a member',
    fields: ['node', 'by'],
    fits: hasJoined,
    request: (entered) => ({ [entered('node')]: entered('by') })
  },
  set: {
    label: 'Set zone or weight',
    fields: ['node', 'zone', 'weight'],
    fits: () => true,
    // An empty field is left out, so that the node keeps its present value.
    request: (entered) => ({
      [entered('node')]: {
        zone: entered('zone') || undefined,
        weight: Number(entered('weight')) || undefined
      }
    })
  },
  replicas: {
    label: 'Set the replica count',
    fields: ['replicas'],
    fits: hasJoined,
    request: (entered) => Number(entered('replicas'))
  }
} satisfies Record<string, StepKind>

type StepName = keyof typeof stepKinds

interface StepFormProps {
  membership: MembershipJson
  /** Receives the body for `POST /admin/topology/stage`. */
  onStage: (body: Partial<Record<StepName, unknown>>) => void
}

/** The form for one step of a membership change. The style sheet hides its disabled fields. */
export function StepForm({ membership, onStage }: StepFormProps): JSX.Element {
  const { members, replicas } = membership
  const [action, setAction] = useState<StepName>('join')
  const [node, setNode] = useState<string | null>(null)
  const [newNode, setNewNode] = useState<string | null>(null)
  const kind: StepKind = stepKinds[action]
  const groups = hostAndProcessGroups(members)
  const fitting = groups.filter(({ nodes }) => nodes.every(kind.fits))
  const waiting = groups.filter(({ nodes }) => nodes.every(isWaiting))
  const chosenGroup = fitting.find(({ name }) => name === node) ?? fitting[0]
  const chosen = chosenGroup?.nodes[0]
  const field = (name: FieldName): FieldAttributes => ({
    name,
    disabled: !kind.fields.includes(name)
  })

  function submit(event: TargetedSubmitEvent<HTMLFormElement>): void {
    event.preventDefault()
    const entered = new FormData(event.currentTarget)
    onStage({ [action]: kind.request((name) => String(entered.get(name))) })
  }

  return (
    <form id="stage" data-needs="admin" class="fields" autocomplete="off" onSubmit={submit}>
      <label>
        Step
        <select
          id="stage-action"
          value={action}
          onChange={(event) => setAction(event.currentTarget.value as StepName)}
        >
          {Object.entries(stepKinds).map(([name, { label }]) => (
            <option value={name}>{label}</option>
          ))}
        </select>
      </label>
      <NodeChoice
        label="Node"
        field={field('node')}
        groups={fitting}
        value={node}
        onChange={setNode}
      />
      <NodeChoice
        label="New node"
        field={field('by')}
        groups={waiting}
        value={newNode}
        onChange={setNewNode}
      />
      <StepAttributes field={field} chosen={chosen} replicas={replicas} />
      <button type="submit">Stage</button>
    </form>
  )
}

interface FieldAttributes {
  name: FieldName
  disabled: boolean
}

interface NodeChoiceProps {
  label: string
  field: FieldAttributes
  groups: readonly { name: string }[]
  /** The name that the user has chosen. If it is null or no longer fits, the first group is selected. */
  value: string | null
  onChange: (name: string) => void
}

function NodeChoice({ label, field, groups, value, onChange }: NodeChoiceProps) {
  const names = groups.map(({ name }) => name)
  return (
    <label>
      {label}
      <select
        {...field}
        required
        value={names.find((name) => name === value) ?? names[0] ?? ''}
        onChange={(event) => onChange(event.currentTarget.value)}
      >
        {names.length === 0 && <option value="">none fits</option>}
        {names.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
    </label>
  )
}

interface StepAttributesProps {
  field: (name: FieldName) => FieldAttributes
  /** The member whose present zone and weight are shown as placeholders. */
  chosen: MemberJson | undefined
  replicas: number
}

function StepAttributes({ field, chosen, replicas }: StepAttributesProps) {
  return (
    <>
      <NameInput label="Zone" {...field('zone')} placeholder={`now ${chosen?.zone || 'none'}`} />
      <label>
        Weight
        <input
          {...field('weight')}
          type="number"
          min="1"
          max="1000"
          placeholder={`now ${chosen?.weight}`}
        />
      </label>
      <label>
        Replicas (per region, if any)
        <input
          {...field('replicas')}
          type="number"
          min="1"
          max="16"
          required
          placeholder={`now ${replicas} in all`}
        />
      </label>
    </>
  )
}
