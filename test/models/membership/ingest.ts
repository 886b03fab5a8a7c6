import type { Cluster } from './cluster.ts'
import type { Node } from './node.ts'
import {
  includes,
  isAtOrBelow,
  isCollectable,
  knows,
  merge,
  supersedes,
  type Version,
  type Versions
} from './versions.ts'

/** The votes of `repair/ingest/resurrection-rule.ts`, without damage. */
type Vote = 'has' | 'lowFloor' | 'lacks' | 'unsure' | 'unknown'
type Conclusion = 'take' | 'quarantine' | 'refuse'

/** Offers an object to a holder. Returns true if the holder has accepted and synced it. */
export function ingest(cluster: Cluster, node: Node, object: Versions, from: Node | null): boolean {
  const sender = from !== node && from?.isHolder ? from : null
  const taken: Version[] = []
  let isRefused = false
  for (const version of object) {
    const conclusion = judge(cluster, node, version, sender)
    if (conclusion === 'take') taken.push(version)
    if (conclusion === 'refuse') isRefused = true
    if (conclusion === 'quarantine') {
      cluster.log?.(`${node} quarantines ${version.name}`)
      sender?.setRow(sender.disk.row.filter((held) => held !== version))
    }
  }
  if (!isRefused) store(cluster, node, taken)
  return !isRefused
}

/** Merges versions into a row, and checks that the merge drops only what a writer has seen. */
export function store(cluster: Cluster, node: Node, versions: Versions): void {
  const { history, nodes } = cluster
  const before = node.disk.row
  const row = merge(before, versions)
  if (row === before) return
  node.setRow(row)
  const all = [...before, ...versions]
  for (const dropped of all) {
    if (row.includes(dropped) || history.deleted.has(dropped)) continue
    if (nodes.some(({ disk }) => isCollectable(disk.watermark, dropped))) continue
    if (all.some((other) => supersedes(other, dropped) && !other.seen.has(dropped))) {
      history.troubles.add('a write superseded a version that its writer never saw')
    }
  }
}

function judge(
  cluster: Cluster,
  node: Node,
  version: Version,
  sender: Node | null
): Conclusion | 'drop' {
  const { row, watermark } = node.disk
  if (!cluster.rules.peerCheck || !isAtOrBelow(watermark, version) || knows(row, version)) {
    return 'take'
  }
  if (isCollectable(watermark, version) && !row.some((held) => supersedes(version, held))) {
    return 'drop'
  }
  // A peer check asks only the replicas in force.
  const peers = cluster.among(node.view.replicas).filter((peer) => peer !== node && peer !== sender)
  const vote = (peer: Node) => voteOf(cluster, peer, node, version)
  const isWitness = sender?.disk.isFilled || !cluster.rules.unfilledAbstain
  // An unfilled sender supports nothing, but it must not leave a sole replica undecided.
  return conclude(cluster, peers.map(vote), sender && (isWitness ? vote(sender) : 'lacks'))
}

function voteOf(cluster: Cluster, voter: Node, asking: Node, version: Version): Vote {
  const { row, floor, watermark, isFilled } = voter.disk
  if (!cluster.canTalk(voter, asking)) return 'unknown'
  if (!isFilled && cluster.rules.unfilledAbstain) return 'unsure'
  if (row.includes(version)) return includes(floor, asking.disk.watermark) ? 'has' : 'lowFloor'
  if (!isFilled) return 'unsure'
  if (!cluster.isCurrent(voter) || !isAtOrBelow(watermark, version)) return 'unknown'
  const isReplaced = row.some((held) => supersedes(held, version) && !isAtOrBelow(watermark, held))
  return isReplaced ? 'unsure' : 'lacks'
}

function conclude({ rules }: Cluster, votes: readonly Vote[], sender: Vote | null): Conclusion {
  if (votes.includes('has')) return 'take'
  const sure = votes.filter((vote) => vote !== 'unsure')
  if (sure.length === 0) {
    if (sender === 'has') return 'take'
    return sender === 'lowFloor' || sender === 'lacks' ? 'quarantine' : 'refuse'
  }
  if (sure.includes('unknown')) return 'refuse'
  if (sure.includes('lacks')) {
    return rules.lacksOutweighsLowFloor || !sure.includes('lowFloor') ? 'quarantine' : 'refuse'
  }
  return sender === null || sender === 'has' || sender === 'lowFloor' ? 'take' : 'refuse'
}
