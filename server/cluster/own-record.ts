import { formatCounts } from '../../core/change-steps.ts'
import { membersMax, metadataMembersMax } from '../../core/limits.ts'
import type { Log } from '../../core/ports.ts'
import { compareMembers, type Member } from '../../ring/member.ts'
import { unnamedRegion } from '../../ring/replication.ts'
import { type Ring, type RingOptions, targetOf } from '../../ring/ring.ts'
import { describeReplication } from '../config/replicas-setting.ts'
import type { ClusterMetadata } from './cluster-metadata.ts'

export interface OwnSettings {
  readonly self: Omit<Member, 'version' | 'state'>
  /** The replication counts only until the cluster is founded. */
  readonly ring: RingOptions
  /** See `NodePorts.clonedFrom`. */
  readonly clonedFrom?: string | null | undefined
  readonly log: Log
}

interface Cluster {
  readonly metadata: ClusterMetadata
  readonly ring: Ring
  readonly self: Member | undefined
  readonly others: readonly Member[]
  readonly isMisplaced: boolean
  putMember(member: Member): void
}

export const removedNotice =
  'this node was removed from the cluster, and its id cannot return: start it with a new id and an empty data directory'

/** Keeps this node's member record in line with its settings, and warns of settings that the cluster overrules. */
export class OwnRecord {
  readonly #settings: OwnSettings
  readonly #cluster: Cluster
  readonly #logged = new Set<string>()
  /** False for the first call, whose metadata comes from the disk and may be outdated. */
  #isCurrent = false
  /** A node that leaves stays outside until it is started again. Otherwise `cluster.autoJoin` would undo the leave. */
  #wasMember = false
  /** Two empty nodes with one id would otherwise take the record from each other for ever. */
  #hasTakenRecord = false

  constructor(settings: OwnSettings, cluster: Cluster) {
    this.#settings = settings
    this.#cluster = cluster
  }

  /** Creates this node's record, or updates it if it differs from the settings. */
  update(): void {
    const { self } = this.#settings
    const { metadata, ring } = this.#cluster
    const known = metadata.members.get(self.id)
    this.#wasMember ||= this.#isCurrent && known?.state === 'normal'
    this.#isCurrent = true
    if (known === undefined) return this.#create()
    if (known.state === 'removed') return this.#logOnce('error', removedNotice)
    if (this.#cluster.isMisplaced) return
    if (metadata.id === null && known.peer !== self.peer) {
      if (this.#hasTakenRecord) return
      this.#hasTakenRecord = true
    }
    const isMember = ring.memberIds.includes(self.id)
    const { host, zone, region, weight } = known
    const fixed = isMember ? { host, zone, region, weight } : {}
    const isBack = known.state === 'left' && !this.#wasMember && this.#hasRoom()
    const state = isMember ? 'normal' : isBack ? 'joining' : known.state
    if (metadata.id !== null) this.#warnOfSettings(isMember)
    const wanted = { ...known, ...self, ...fixed, state }
    if (compareMembers(known, wanted) !== 0) this.#cluster.putMember(wanted)
  }

  /** A new node waits outside the ring until a layout names it. */
  #create(): void {
    const { self, log } = this.#settings
    const { members, id } = this.#cluster.metadata
    if (members.size >= metadataMembersMax) {
      const problem = `cannot join: the cluster has used up its ${metadataMembersMax} node ids`
      return this.#logOnce('error', `${problem}; reuse the id of a node that has left`)
    }
    if (!this.#hasRoom()) return
    if (id !== null) {
      const advice = `run \`anneal node join ${self.id}\` and \`anneal node commit\`, or set cluster.autoJoin`
      log.info({ member: self.id }, `this node is waiting to join the cluster: ${advice}`)
    }
    this.#cluster.putMember({ ...self, state: 'joining', version: 0 })
  }

  /** Whether the cluster can take another member. Logs an error if not. */
  #hasRoom(): boolean {
    if (this.#cluster.others.length < membersMax) return true
    this.#logOnce('error', `cannot join: the cluster has ${membersMax} members; remove one first`)
    return false
  }

  #warnOfSettings(isMember: boolean): void {
    const { self, ring } = this.#settings
    const overruled = (setting: string, fact: string, advice: string) =>
      this.#logOnce(
        'warn',
        `the setting ${setting} is ignored, because the cluster has ${fact}: ${advice}`
      )
    const wanted = describeReplication(ring.replication)
    const actual = describeReplication(targetOf(this.#cluster.ring).replication)
    const copies = ring.replication.get(unnamedRegion) ?? formatCounts(ring.replication)
    if (wanted !== actual) {
      overruled(wanted, actual, `change the setting, or run \`anneal node replicas ${copies}\``)
    }
    for (const name of isMember ? (['host', 'zone', 'region', 'weight'] as const) : []) {
      const [value, fact] = [self[name], this.#cluster.self?.[name]].map((one) =>
        JSON.stringify(one)
      )
      const isSettable = name === 'zone' || name === 'weight'
      const command = isSettable ? `set ${self.id} --${name} ${value}` : `leave ${self.id}`
      if (value === fact || self[name] === '') continue
      overruled(
        `node.${name} ${value}`,
        `${name} ${fact} for this node`,
        `change the setting, or run \`anneal node ${command}\`${isSettable ? '' : ' and let the node join again'}`
      )
    }
  }

  #logOnce(level: 'warn' | 'error', message: string): void {
    const { self, log } = this.#settings
    if (!this.#logged.has(message)) log[level]({ member: self.id }, message)
    this.#logged.add(message)
  }
}
