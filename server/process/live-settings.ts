import type { Config } from '../config/schema.ts'
import type { SettingsInForce } from '../config/settings-loader.ts'
import type { AdjustableLog } from './log.ts'

/**
 * Applies reloaded settings in the thread of a node. It changes `config.repair`, `config.cluster` and `config.seeds` in place,
 * so that the new values outlive a reopening of the database.
 */
export class LiveSettings {
  report: SettingsInForce['report']
  /** Wakes the parts of the node that would notice a new pace only later. */
  onReload = () => {}
  readonly #config: Config
  /** The list that `config.seeds` refers to. */
  readonly #seeds: string[] = []
  readonly #log: AdjustableLog

  /** A process that its supervisor has restarted gets the `config` of the first start, and newer `settings`. */
  constructor(config: Config, log: AdjustableLog, settings: SettingsInForce) {
    this.#config = config
    this.#log = log
    this.report = settings.report
    Object.assign(config, { seeds: this.#seeds })
    this.#apply(settings)
  }

  /** Logs the outcome at any log level, because an operator has asked for it. */
  reload(settings: SettingsInForce): void {
    const { log, report } = settings
    const { reloadFailure: reason, needsRestart } = report
    this.#log.setLevel('info')
    if (reason !== null) {
      this.#log.error({ reason }, 'cannot reload the settings: the earlier ones stay in effect')
    } else if (needsRestart.length > 0) {
      this.#log.warn({ needsRestart }, 'reloaded the settings, but some changes need a restart')
    } else this.#log.info({}, 'reloaded the settings')
    this.#log.setLevel(log.level)
    this.report = report
    this.#apply(settings)
    this.onReload()
  }

  #apply({ repair, expectedNodes, seeds }: SettingsInForce): void {
    Object.assign(this.#config.repair, repair)
    Object.assign(this.#config.cluster, { expectedNodes })
    this.#seeds.splice(0, Infinity, ...seeds)
  }
}
