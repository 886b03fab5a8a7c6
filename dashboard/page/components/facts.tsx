/** A list of values by their labels. It leaves out a value that is null. */
export function Facts({ values }: { values: Record<string, string | null> }) {
  return (
    <dl>
      {Object.entries(values).map(
        ([label, value]) =>
          value !== null && (
            <div>
              <dt>{label}</dt>
              <dd>{value}</dd>
            </div>
          )
      )}
    </dl>
  )
}
