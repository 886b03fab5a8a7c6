import { capitalized } from '../../../core/wording.ts'
import { describeSlowness } from '../../health/slowness.ts'
import { assessAvailability } from '../assess/availability.ts'
import { Liveness } from '../assess/liveness.ts'
import type { ClusterView, HistoryEntry } from '../cluster-view.ts'
import type { SlowNode } from '../collect/slow-nodes.ts'
import type { History } from './history.ts'

/**
 * The state that a node knows without asking its peers. It is read every few seconds, so it must be cheap to compute.
 */
export interface Vitals {
  readonly members: readonly string[]
  readonly down: readonly string[]
  /** The peers that are up and refuse values. */
  readonly full: readonly string[]
  /** The members that this node treats as slow, which may include itself. */
  readonly slow: readonly SlowNode[]
  readonly isDiskFull: boolean
  readonly isBehind: boolean
  readonly isDamaged: boolean
  readonly hasQuarantine: boolean
  readonly hasUnusableTlsFiles: boolean
}

/**
 * Records in the history when an alarm begins and ends. A node raises the alarms about itself, and about a peer whose answers it
 * has found late. The member with the lowest id that is up and not slow raises those about the cluster.
 */
export class AlarmWatch {
  readonly #selfId: string
  readonly #history: History
  readonly #view: () => ClusterView
  /** The vitals and the history at the last check. Nothing needs to be done until one of them changes. */
  #checked = ''
  /** For each node that is down, the subjects of its alarms that this node has resolved. */
  readonly #resolvedFor = new Map<string, Set<string>>()

  constructor(selfId: string, history: History, view: () => ClusterView) {
    this.#selfId = selfId
    this.#history = history
    this.#view = view
  }

  check(vitals: Vitals): void {
    const [selfId, history] = [this.#selfId, this.#history]
    const situation = JSON.stringify(vitals) + history.digest
    if (situation === this.#checked) return
    this.#checked = situation
    const isUp = (id: string) => vitals.members.includes(id) && !vitals.down.includes(id)
    const isFast = (id: string) => vitals.slow.every((node) => node.id !== id)
    const running = vitals.members.filter(isUp)
    const isReporter = (running.find(isFast) ?? running[0]) === selfId
    const own = Object.entries(alarmsAbout(selfId, vitals)).flatMap(([subject, holds]) =>
      holds ? subject : []
    )
    const late = vitals.slow.filter(({ symptom }) => symptom === 'answers').map(slowSubjectOf)
    const causes = new Map(vitals.slow.map((node) => [slowSubjectOf(node), describeSlowness(node)]))
    const all = [...this.#clusterAlarms(vitals), ...causes.keys(), ...own]
    const open = history.entries.filter(({ outcome }) => outcome === 'raised')
    for (const subject of isReporter ? all : [...late, ...own]) {
      if (open.every((alarm) => alarm.subject !== subject)) {
        history.record({
          kind: 'alarm',
          subject,
          outcome: 'raised',
          detail: causes.get(subject) ?? ''
        })
      }
    }
    for (const id of running) this.#resolvedFor.delete(id)
    for (const alarm of open) {
      if (all.includes(alarm.subject)) continue
      if (alarm.node === selfId) this.#resolveOwn(alarm, vitals)
      else if (isReporter && !isUp(alarm.node)) this.#resolveForAbsent(alarm, vitals)
    }
  }

  /** A node in a minority raises no alarms for single outages, but those that it has raised before may still hold. */
  #resolveOwn(alarm: HistoryEntry, vitals: Vitals): void {
    const stillHolds =
      isInMinority(vitals) && outagesIn(new Liveness(this.#view())).includes(alarm.subject)
    if (!stillHolds) this.#history.resolve(alarm)
  }

  /**
   * Resolves an alarm in the place of a node that is down, but only once. If the alarm returns, that node runs behind a cut link,
   * and the two would raise and resolve it for ever.
   */
  #resolveForAbsent(alarm: HistoryEntry, vitals: Vitals): void {
    const { node, subject } = alarm
    // Only the node itself can tell whether an alarm about it still holds.
    const isUnknown =
      vitals.down.includes(node) && Object.hasOwn(alarmsAbout(node, vitals), subject)
    const resolved = this.#resolvedFor.getOrInsertComputed(node, () => new Set())
    if (isUnknown || isInMinority(vitals) || resolved.has(subject)) return
    resolved.add(subject)
    this.#history.resolve(alarm)
  }

  #clusterAlarms(vitals: Vitals): string[] {
    const { down, full, isDiskFull } = vitals
    if (down.length + full.length === 0 && !isDiskFull) return []
    const view = this.#view()
    const liveness = new Liveness(view)
    const { unreadable, unwritable, text, effect } = assessAvailability(view, liveness)
    const failsKeys = unreadable + unwritable > 0
    if (!isInMinority(vitals)) return [...outagesIn(liveness), ...(failsKeys ? [text] : [])]
    const self = liveness.hosts.hostOf(this.#selfId)
    const loss = failsKeys ? `. ${capitalized(effect)} through ${self}` : ''
    return [`${self} cannot reach ${liveness.names(down)}${loss}`]
  }
}

/** Whether most members are out of this node's reach. It is then likely that they run, and that this node is cut off. */
function isInMinority({ members, down }: Vitals): boolean {
  return 2 * down.length > members.length
}

/** The subjects of the alarms for the hosts and processes that are down. */
function outagesIn(liveness: Liveness): string[] {
  const { hosts, down } = liveness
  return hosts.shorten(down).map((name) => liveness.sayDown(hosts.idsOf(name)))
}

/** The subject leaves out the cause, whose figure changes while the alarm lasts. */
function slowSubjectOf({ id }: SlowNode): string {
  return `${id} is slow`
}

/** The alarms that a node can raise about itself, each with whether it holds for these vitals. */
function alarmsAbout(id: string, vitals: Vitals): Record<string, boolean> {
  return {
    [`the disk of ${id} is full`]: vitals.isDiskFull,
    [`${id} cannot serve reads of some partitions`]: vitals.isBehind,
    [`stored rows of ${id} were damaged`]: vitals.isDamaged,
    [`${id} keeps resurrected versions in quarantine`]: vitals.hasQuarantine,
    [`${id} cannot load its new TLS files and still uses the earlier ones`]:
      vitals.hasUnusableTlsFiles
  }
}
