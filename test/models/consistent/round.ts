import {
  type Answer,
  effectOf,
  type Operation
} from '../../simulator/consistent/linearizability.ts'
import { requestOf } from './acceptor.ts'
import {
  type Content,
  covers,
  isDead,
  isLater,
  type Key,
  type Row,
  setRow,
  type Version
} from './disk.ts'
import { checkLoneValue, ingest } from './ingest.ts'
import { gather, resendTicks } from './messages.ts'
import type { Node, Term } from './node.ts'
import type { NodeTest, World } from './world.ts'

export const leaseTicks = 30
/** A replica that has not answered a read after this time is out of reach. */
const reachTicks = 1.5 * resendTicks
const absent: Content = { value: '', revision: 0n, expiresAt: Number.POSITIVE_INFINITY }

export function mayPropose(world: World, node: Node): boolean {
  return node.process.votes && world.replicas(node.disk.epoch).includes(node)
}

export function lasts(world: World, node: Node, term: Term): boolean {
  return node.process.term === term && node.disk.promise === term.ballot && mayPropose(world, node)
}

/** Applies the queued commands of one key. If it ends before its write, they have no effect. */
export class Round {
  readonly #world: World
  readonly #node: Node
  readonly #term: Term
  readonly #key: Key
  readonly #commands: readonly Operation[]
  readonly #end: () => void
  /** The rows that the other replicas have returned. */
  readonly #found = new Map<Node, Row>()
  readonly #results = new Map<Operation, Omit<Answer, 'endMs'>>()
  #hasSetExpiry = false

  constructor(world: World, node: Node, term: Term, key: Key, end: () => void) {
    this.#world = world
    this.#node = node
    this.#term = term
    this.#key = key
    this.#commands = node.process.queues[key].splice(0)
    this.#end = end
  }

  /** Rules 16 and 17. */
  run(): void {
    const { rules } = this.#world
    const own = this.#node.disk.rows[this.#key]
    const chosen = this.#term.chosen.get(this.#key)
    if (chosen === undefined || (chosen !== own && rules.memoryNeedsSameRow)) return this.#read()
    const next = this.#apply(own, this.#node.leap)
    if (this.#hasSetExpiry && rules.newExpiryNeedsVoters) this.#read()
    else if (next === (own ?? absent)) this.#confirm(chosen)
    else this.#write(next)
  }

  #confirm(chosen: Version): void {
    const [world, node] = [this.#world, this.#node]
    if (!world.rules.readsConfirmBallot) return this.#answer(chosen)
    gather(world, node, {
      send: requestOf(world, node, { kind: 'confirm', ballot: this.#term.ballot }),
      isEnough: (votes) => this.#isMajority((peer) => votes.has(peer)),
      isWanted: () => lasts(world, node, this.#term),
      end: (votes) => (votes === null ? this.#end() : this.#answer(chosen))
    })
  }

  /** Rule 2. */
  #read(): void {
    const [world, node, key] = [this.#world, this.#node, this.#key]
    const { rules, now: sentAt } = world
    const { ballot } = this.#term
    const own = node.disk.rows[key]
    if (!rules.readBeforeWrite && node.disk.lowBound === ballot)
      return this.#write(this.#apply(own))
    const onRow = (peer: Node, row: Row) => peer !== node && this.#found.set(peer, row)
    const awaitsRow = () =>
      rules.readsHearAll &&
      world.now < sentAt + reachTicks &&
      this.#unheard.some((peer) => world.reaches(node, peer))
    gather(world, node, {
      send: requestOf(world, node, { kind: 'read', ballot, key, onRow }),
      isEnough: (votes) =>
        (!rules.readsNeedMajority || this.#isMajority((peer) => votes.has(peer))) && !awaitsRow(),
      isWanted: () => lasts(world, node, this.#term),
      end: (votes) => (votes === null ? this.#end() : this.#decide(own, (peer) => votes.has(peer)))
    })
  }

  #decide(own: Row, hasGranted: NodeTest): void {
    const [world, node] = [this.#world, this.#node]
    const latest = this.#latest(own)
    const held = node.disk.rows[this.#key]
    if (latest === 'undecided' || isLater(held, latest) || !lasts(world, node, this.#term))
      return this.#end()
    if (this.#isOutsidePromise(latest)) return this.#end()
    this.#found.set(node, held)
    const base = world.rules.applyToWhatWasRead ? latest : held
    const next = this.#apply(base)
    if (next === (base ?? absent) && this.#isChosen(latest, hasGranted)) this.#answer(latest)
    else this.#write(next)
  }

  /** Returns the latest version that is not resurrected, and stores it. */
  #latest(own: Row): Row | 'undecided' {
    const [world, node, key] = [this.#world, this.#node, this.#key]
    const copies = [...this.#found]
      .filter(([, row]) => row !== null)
      .sort(([, a], [, b]) => Number(isLater(b, a)) - Number(isLater(a, b)))
    for (const [holder, row] of copies) {
      if (!isLater(row, own)) return own
      const conclusion = ingest(world, node, key, row, holder)
      if (conclusion !== 'quarantine') return conclusion === 'take' ? row : 'undecided'
    }
    if (own === null || isDead(own, world.now) || !world.rules.twoOutvoteProposer) return own
    return checkLoneValue(world, node, key, own) ? own : 'undecided'
  }

  /** A row has silently gone back, and a later version is out of reach. A real proposer cannot know that, and goes on. */
  #isOutsidePromise(latest: Row): boolean {
    const { nodes, rules } = this.#world
    const isHidden = this.#unheard.some(({ disk }) => isLater(disk.rows[this.#key], latest))
    return isHidden && rules.readsHearAll && nodes.some(({ fault }) => fault === 'row')
  }

  /** Rule 3. */
  #isChosen(latest: Row, hasGranted: NodeTest): boolean {
    const [{ rules }, node] = [this.#world, this.#node]
    if (latest === null) return true
    const isProven = covers(node.disk.watermark, latest)
    const agrees = (peer: Node) => {
      const row = this.#found.get(peer)
      return row ? row === latest : latest.value === '' && isProven
    }
    const wasAccepted = isProven || latest.ballot === this.#term.ballot || !rules.writeBack
    const isShared = agrees(node) && this.#isMajority((peer) => hasGranted(peer) && agrees(peer))
    return wasAccepted && (isShared || !rules.chosenNeedsMajority)
  }

  /** Returns the content after all commands. It is the same object if nothing has to be written. */
  #apply(row: Row, leap = 0): Content {
    const [{ rules }, term] = [this.#world, this.#term]
    const now = this.#world.now + this.#node.skew + leap
    let content = row ?? absent
    const write = (value: string, expiresAt = absent.expiresAt) => {
      this.#hasSetExpiry ||= expiresAt !== absent.expiresAt && expiresAt !== row?.expiresAt
      // Rule 6.
      const inTerm = (BigInt(term.ballot) << 24n) + BigInt(++term.writes)
      content = {
        value,
        expiresAt,
        revision: rules.revisionFromBallot ? inTerm : content.revision + 1n
      }
    }
    // Rule 5.
    if (content.expiresAt <= now && rules.expiryIsWritten) write('')
    for (const command of this.#commands) {
      const [seen, seenRevision] = [isDead(content, now) ? '' : content.value, content.revision]
      const value = effectOf(command, seen)
      if (value !== null) {
        if (command.kind === 'lease') write(value, now + leaseTicks)
        else write(value, command.kind === 'append' ? content.expiresAt : undefined)
      }
      this.#results.set(command, { seen, seenRevision, revision: content.revision })
    }
    return content
  }

  /** Rule 4. The proposer stages its row, and syncs it while the others do. */
  #write(content: Content): void {
    const [world, node, key] = [this.#world, this.#node, this.#key]
    const { process, disk } = node
    const { ballot } = this.#term
    const version = {
      ...content,
      ballot,
      incarnation: process.incarnation,
      counter: ++process.counter
    }
    process.syncedRows ??= disk.rows
    setRow(disk, key, version)
    process.inFlight.add(version.counter)
    for (const command of this.#commands) command.outcome = 'unknown'
    gather(world, node, {
      send: requestOf(world, node, { kind: 'accept', ballot, key, version }),
      isEnough: (votes) => this.#isMajority((peer) => votes.has(peer)),
      isWanted: () => mayPropose(world, node),
      end: (votes) => {
        process.inFlight.delete(version.counter)
        if (votes !== null) return this.#answer(version)
        if (world.rules.failedRoundEndsTerm && process.term === this.#term) process.term = null
        if (!world.rules.neverApplyTwice) process.queues[key].push(...this.#commands)
        this.#end()
      }
    })
  }

  #answer(chosen: Row): void {
    const [{ rules }, term] = [this.#world, this.#term]
    if (
      chosen !== null &&
      (chosen.expiresAt === absent.expiresAt || !rules.expiringIsNotRemembered)
    )
      term.chosen.set(this.#key, chosen)
    else if (rules.memoryFollowsWrites) term.chosen.delete(this.#key)
    for (const [command, result] of this.#results)
      command.outcome = { ...result, endMs: this.#world.now }
    this.#world.activity.answers += this.#results.size
    this.#end()
  }

  get #unheard(): Node[] {
    const replicas = this.#world.replicas(this.#node.disk.epoch)
    return replicas.filter((peer) => peer !== this.#node && !this.#found.has(peer))
  }

  #isMajority(passes: NodeTest): boolean {
    return this.#world.isMajority(this.#node.disk.epoch, passes)
  }
}
