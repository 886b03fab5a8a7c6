import { describeSlowness } from '../../health/slowness.ts'
import { assessAvailability } from '../assess/availability.ts'
import { Liveness } from '../assess/liveness.ts'
import type { ClusterView } from '../cluster-view.ts'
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
    for (const alarm of open) {
      // A node resolves only its own alarms, and the reporter also those of nodes that are down. Otherwise two nodes
      // that disagree would raise and resolve an alarm for ever.
      const isOurs = alarm.node === selfId || (isReporter && !isUp(alarm.node))
      // A node that is down cannot tell whether an alarm about itself still holds.
      const isUnknown =
        vitals.down.includes(alarm.node) &&
        Object.hasOwn(alarmsAbout(alarm.node, vitals), alarm.subject)
      if (isOurs && !isUnknown && !all.includes(alarm.subject)) history.resolve(alarm)
    }
  }

  #clusterAlarms({ down, full, isDiskFull }: Vitals): string[] {
    if (down.length + full.length === 0 && !isDiskFull) return []
    const view = this.#view()
    const liveness = new Liveness(view)
    const { unreadable, unwritable, text } = assessAvailability(view, liveness)
    const { hosts } = liveness
    const outages = hosts.shorten(down).map((name) => liveness.sayDown(hosts.idsOf(name)))
    return [...outages, ...(unreadable + unwritable > 0 ? [text] : [])]
  }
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
