import type { ConfigProblem } from './config-error.ts'
import { nearestName } from './nearest-name.ts'
import { checkValue, type Setting } from './settings.ts'

/** The valid values, by path, and the problems of one source: the flags, the environment or the file. */
export class Layer {
  readonly values = new Map<string, unknown>()
  readonly problems: ConfigProblem[] = []
  readonly #sources = new Map<string, string>()

  set(setting: Setting, given: unknown, source: string): void {
    const { path, secret, allowed } = setting
    const earlier = this.#sources.get(path)
    if (earlier !== undefined) {
      return this.report(path, source, `is given twice, also by ${earlier}; remove one of them`)
    }
    this.#sources.set(path, source)
    const checked = checkValue(setting, given)
    const shown = secret ? 'the value (not shown)' : show(given)
    if (checked.ok) this.values.set(path, checked.value)
    else this.report(path, source, `${shown} is not allowed; it takes ${allowed}`)
  }

  /** Reports an unknown name and suggests a known one. Hides the value if it may be a misplaced secret. */
  reportUnknown(name: string, value: unknown, source: string, known: ReadonlyMap<string, Setting>) {
    const nearest = nearestName(name, [...known.keys()])
    const meant = known.get(nearest ?? '')
    const isSecret = meant?.secret || /secret|pass|token|key|auth|cert|tls/i.test(name)
    const shown = isSecret || typeof value === 'object' ? '' : ` (given as ${show(value)})`
    const advice = meant
      ? `did you mean ${nearest}, which takes ${meant.allowed}?`
      : 'docs/reference/configuration.md lists them all'
    this.report(name, source, `there is no such setting${shown}; ${advice}`)
  }

  report(setting: string, source: string, message: string): void {
    this.problems.push({ setting: truncate(setting), source, message })
  }
}

/** Formats a value as one short line without control characters. */
export function show(value: unknown): string {
  return truncate(JSON.stringify(value) ?? String(value))
}

function truncate(text: string): string {
  return text.length <= 80 ? text : `${text.slice(0, 80)}…`
}
