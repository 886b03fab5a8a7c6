import { type Disk, descends, isSource } from './disk.ts'
import { markDamaged } from './ingest.ts'
import { gather, type OnAnswer } from './messages.ts'
import type { Node } from './node.ts'
import { catchUp, exchangeBallots } from './sessions.ts'
import { isMajorityOf, type World } from './world.ts'

/** What each replica has said about its disk. */
type Answers = ReadonlyMap<Node, Disk>

const trustAfterTicks = 12

/** Makes one attempt to become a voter: learn the last start counter, raise it, and then catch up or trust the disk. */
export function tryToVote(world: World, node: Node): void {
  const { process, disk } = node
  if (!node.isUp || process.votes || process.isJoining) return
  if (world.holders(disk.epoch).includes(node)) new Candidacy(world, node).begin()
}

/** Rule 15: an operator tells a replica to go on with whatever the reachable replicas have. */
export function acceptLoss(world: World, node: Node): void {
  if (world.rules.operatorAcceptsLoss)
    node.process.givenUp = world.replicas().filter((peer) => !world.reaches(node, peer))
}

class Candidacy {
  readonly #world: World
  readonly #node: Node
  readonly #epoch: number
  readonly #others: readonly Node[]
  #heard: Answers = new Map()

  constructor(world: World, node: Node) {
    this.#world = world
    this.#node = node
    this.#epoch = node.disk.epoch
    this.#others = world.replicas(this.#epoch).filter((peer) => peer !== node)
  }

  begin(): void {
    this.#step(this.#exchange, this.#hasHeardAll, (heard) => {
      this.#heard = heard
      this.#weighEvidence()
      if (this.#mayTrust(heard)) this.#voteOnTrust()
      else if (this.#areEnough(heard)) this.#voteAfterCatchUps()
    })
  }

  #weighEvidence(): void {
    const { rules } = this.#world
    const { disk } = this.#node
    const isBehind = this.#heard.values().some(({ watermark }) => !descends(disk.floor, watermark))
    if (isBehind && disk.state === 'sound') markDamaged(this.#world, this.#node)
    // Rule 14. A peer that has drawn the same conclusion calls its disk damaged.
    const restored = this.#others.filter((peer) => {
      const state = this.#heard.get(peer)?.state
      return state === 'copy' || state === 'damaged'
    })
    const areAllRestored = restored.length >= (rules.copiesWaitForAll ? this.#others.length : 1)
    if (disk.state === 'copy' && areAllRestored && rules.copiesMerge) disk.state = 'damaged'
  }

  #voteOnTrust(): void {
    const [world, node] = [this.#world, this.#node]
    node.raiseStartCounter()
    this.#step(this.#exchange, this.#mayTrust, (heard) => {
      // It is outside the promise that an unnoticed snapshot votes while another replica is missing or faulty.
      const isAloneFaulty = this.#others.every((peer) => heard.get(peer)?.state === 'sound')
      if (node.fault === 'snapshot' && !isAloneFaulty) return
      world.activity.trusted++
      this.#vote()
    })
  }

  #voteAfterCatchUps(): void {
    const node = this.#node
    const fetch = (peer: Node, vote: OnAnswer<Disk>) =>
      catchUp(this.#world, node, peer, ({ disk }) => this.#counts(disk), vote)
    node.raiseStartCounter()
    this.#step(fetch, this.#areEnough, () => {
      if (!node.disk.differsFromTree) node.fault = 'none'
      this.#vote()
    })
  }

  #vote(): void {
    const { disk, process } = this.#node
    disk.state = 'sound'
    process.votes = true
    process.givenUp = null
  }

  /** Rule 10: whether catch-ups with these sources let the node vote. */
  readonly #areEnough = (sources: Answers): boolean => {
    const [world, node] = [this.#world, this.#node]
    const isIntact = (peer: Node) => peer !== node && sources.get(peer)?.state === 'sound'
    const isDone = (peer: Node) =>
      peer === node || node.process.givenUp?.includes(peer) || this.#counts(sources.get(peer))
    const isUnsound = (peer: Node) => this.#heard.has(peer) && !isSource(this.#heard.get(peer))
    if (!world.rules.catchUpWithMajority) return this.#others.some(isIntact)
    return world
      .inForce(this.#epoch)
      .every(
        (layout, i) =>
          isMajorityOf(layout, isIntact) ||
          layout.every((peer) => isDone(peer) || (i > 0 && isUnsound(peer)))
      )
  }

  /** Rule 11. */
  readonly #mayTrust = (heard: Answers): boolean => {
    const [world, node] = [this.#world, this.#node]
    const { rules } = world
    const undamaged = new Map([...heard].filter(([, { state }]) => state !== 'damaged'))
    return (
      rules.trustAfterWaiting &&
      world.now >= node.process.startedAt + trustAfterTicks &&
      (rules.damageIsEvidence ? node.disk.state === 'sound' : isSource(node.disk)) &&
      this.#hasHeardAll(heard) &&
      !(rules.trustOnlyWithoutSources && this.#areEnough(undamaged)) &&
      world.isMajority(this.#epoch, (peer) => peer === node || isSource(heard.get(peer)))
    )
  }

  #counts(source: Disk | undefined): boolean {
    return source !== undefined && (isSource(source) || this.#node.process.givenUp !== null)
  }

  readonly #hasHeardAll = (heard: Answers): boolean =>
    this.#others.every((peer) => heard.has(peer) || !this.#world.reaches(this.#node, peer))

  readonly #exchange = (peer: Node, vote: OnAnswer<Disk>): void =>
    exchangeBallots(this.#world, this.#node, peer, () => true, vote)

  #step(
    send: (peer: Node, vote: OnAnswer<Disk>) => void,
    isEnough: (answers: Answers) => boolean,
    then: (answers: Answers) => void
  ): void {
    const { process, disk } = this.#node
    process.isJoining = true
    gather(this.#world, this.#node, {
      send,
      isEnough,
      isWanted: () => disk.epoch === this.#epoch,
      end(answers) {
        process.isJoining = false
        if (answers !== null) then(answers)
      }
    })
  }
}
