import { isDeepStrictEqual } from 'node:util'
import { messageOf } from '../../core/errors.ts'
import { redacted } from '../../core/redaction.ts'
import type { ConfigReport } from './config-report.ts'
import { type ConfigSources, type LoadedConfig, loadConfigWithSources } from './load-config.ts'
import { withSharedBudgets } from './processes.ts'
import type { Config } from './schema.ts'
import { settings, valueAt } from './settings.ts'
import { readSmallFile } from './small-file.ts'

/** The settings that a running node follows. A change of any other setting waits for a restart. */
const reloadable = [
  'seeds',
  'cluster.expectedNodes',
  'log.level',
  'repair.intervalMs',
  'repair.maxBytesPerSecond',
  'repair.maxBytesPerSecondAcrossRegions',
  'repair.latencyTargetMs'
]

/** What the thread of a node gets at its start and after each reload. It contains no secret. */
export interface SettingsInForce extends Pick<Config, 'log' | 'repair' | 'seeds'> {
  readonly kind: 'settings'
  readonly expectedNodes: number
  readonly report: Omit<ConfigReport, 'node'>
}

/** Reads the settings of a host at its start and on SIGHUP. Only the process that the operator started has one. */
export class SettingsLoader {
  /** The settings in force. */
  config: Config
  readonly #given: ConfigSources
  readonly #started: LoadedConfig
  /** The last reading without errors. */
  #latest: LoadedConfig
  #reloadFailure: string | null = null

  /** Errors: ConfigError. */
  constructor(given: ConfigSources) {
    this.#given = given
    this.#started = loadConfigWithSources(given)
    this.#latest = this.#started
    this.config = this.#started.config
  }

  /** Reads all sources again. After any error, all settings stay as they are. */
  reload(): this {
    try {
      // A pipe has been read to its end, and would look like a file without settings.
      const readFile = (path: string) => readSmallFile(path, 'regular')
      this.#latest = loadConfigWithSources({ ...this.#given, readFile })
      this.#reloadFailure = null
    } catch (thrown) {
      this.#reloadFailure = messageOf(thrown)
    }
    const reloaded = <Group extends 'cluster' | 'log' | 'repair'>(group: Group) => {
      const entries = Object.entries(this.#latest.config[group])
      const changes = entries.filter(([name]) => reloadable.includes(`${group}.${name}`))
      return { ...this.config[group], ...Object.fromEntries(changes) }
    }
    this.config = {
      ...this.config,
      seeds: this.#latest.config.seeds,
      cluster: reloaded('cluster'),
      log: reloaded('log'),
      repair: reloaded('repair')
    }
    return this
  }

  /** The settings for one of this many processes. The report is that of the whole host. */
  inForce(processes: number): SettingsInForce {
    const { log, repair, seeds, cluster } = withSharedBudgets(this.config, processes)
    const report = {
      settings: settings.map(({ path, secret }) => {
        const { sources } = reloadable.includes(path) ? this.#latest : this.#started
        const value = valueAt(this.config, path)
        const source = sources.get(path) ?? 'default'
        return { name: path, value: secret && value !== null ? redacted : value, source }
      }),
      needsRestart: settings
        .map(({ path }) => path)
        .filter(
          (path) =>
            !isDeepStrictEqual(valueAt(this.config, path), valueAt(this.#latest.config, path))
        ),
      reloadFailure: this.#reloadFailure
    }
    return { kind: 'settings', log, repair, seeds, expectedNodes: cluster.expectedNodes, report }
  }
}
