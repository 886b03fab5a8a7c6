export interface ConfigProblem {
  /** The path of the setting, or the unknown name. */
  readonly setting: string
  /** Such as `file anneal.yaml`, `variable ANNEAL_HTTP` or `flag --http`. */
  readonly source: string
  /** The description of the problem. It never contains a secret. */
  readonly message: string
}

/** Settings that are valid alone but not together. */
export type Contradiction = [setting: string, problem: string, advice: string]

/** Reports all problems of a configuration at once. */
export class ConfigError extends Error {
  readonly problems: readonly ConfigProblem[]

  constructor(problems: readonly ConfigProblem[]) {
    const lines = problems.map(
      ({ setting, source, message }) => `  ${setting} (${source}): ${message}`
    )
    const heading =
      problems.length === 1 ? 'a setting is wrong' : `${problems.length} settings are wrong`
    super([`the configuration cannot be used, ${heading}:`, ...lines].join('\n'))
    this.name = 'ConfigError'
    this.problems = problems
  }
}

/** Throws a `ConfigError` with the contradictions, if there are any. */
export function refuseContradictions(source: string, found: readonly Contradiction[]): void {
  if (found.length === 0) return
  throw new ConfigError(
    found.map(([setting, problem, advice]) => ({
      setting,
      source,
      message: `${problem}; ${advice}`
    }))
  )
}
