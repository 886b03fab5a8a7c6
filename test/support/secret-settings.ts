import { settingsByPath } from '../../server/config/settings.ts'

/** Divides settings of the form `path=value` into those for `--set`, and variables for the secrets, which `--set` refuses. */
export function withSecretsAsVariables(assignments: readonly string[]): {
  set: string[]
  env: Record<string, string>
} {
  const set: string[] = []
  const env: Record<string, string> = {}
  for (const assignment of assignments) {
    const [path = '', text = ''] = assignment.split(/=(.*)/s)
    const setting = settingsByPath.get(path)
    if (setting?.secret) env[setting.variables[0] ?? ''] = text
    else set.push(assignment)
  }
  return { set, env }
}
