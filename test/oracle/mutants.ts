import { makeObjectKey } from '../../storage/rows/keys.ts'
import type { DotGenerator } from '../../storage/versions/dot-generator.ts'
import { type Actor, epochOf, makeActor } from '../../storage/versions/version-vector.ts'
import { newRow } from '../storage/open-store.ts'

/**
 * The rules of the version scheme that can be broken on purpose, each of which would lose writes. They show that the
 * oracle notices: one that finds nothing wrong in a broken scheme says nothing about a sound one.
 */
export interface Rules {
  /** `merged`: other replicas are sent all that the coordinator holds. `minted`: the new version alone. */
  readonly replicate: 'merged' | 'minted'
  /** What a node does with its incarnation when it comes back from a crash. */
  readonly afterCrash: 'renew' | 'keep' | 'rewind'
  /** When the actor of a row goes on. */
  readonly epochs: 'sound' | 'foreign' | 'forgetful' | 'single'
  /** The context answered to a writer: what it has seen, the past of its version, or all that the row holds. */
  readonly answer: 'seen' | 'past' | 'row'
  /** Whether a context of heads is only written with on rows that know them. */
  readonly heads: 'completed' | 'taken'
  /** Whether the time of what a writer had seen comes back with its context. */
  readonly contextTime: 'kept' | 'dropped'
  /** When a replica confirms a write. */
  readonly confirm: 'durable' | 'staged'
}

export const soundRules: Rules = {
  replicate: 'merged',
  afterCrash: 'renew',
  epochs: 'sound',
  answer: 'seen',
  heads: 'completed',
  contextTime: 'kept',
  confirm: 'durable'
}

const otherKey = makeObjectKey(Buffer.alloc(8, 9), Buffer.from('bucket'), Buffer.from('other'))

type Mint = (
  dotGenerator: DotGenerator,
  ...[key, row, unseen]: Parameters<DotGenerator['generateDot']>
) => ReturnType<DotGenerator['generateDot']>

/** The minter that a coordinator is given, with its rule for what a dot goes on with broken where `epochs` says so. */
export function dotGeneratorUnder(
  rules: Rules,
  dotGenerator: DotGenerator,
  lastActor: Actor | null
): DotGenerator {
  switch (rules.epochs) {
    case 'sound':
      return dotGenerator
    case 'foreign':
      // A row that came back from elsewhere goes on with the actor that this node used before it let the row go. What is
      // remembered of the row would prevent it.
      return generatingBy(dotGenerator, (sound, _key, row, unseen) => {
        const localActor = row.localActor ?? lastActor
        if (localActor === null) return sound.generateDot(otherKey, row, unseen)
        const context = new Map([[localActor, epochOf(localActor)], ...row.context])
        return sound.generateDot(otherKey, { ...row, localActor, context }, unseen)
      })
    case 'forgetful':
      // Nothing is remembered of the row but what it says itself.
      return generatingBy(dotGenerator, (sound, _key, row, unseen) =>
        sound.generateDot(otherKey, row, unseen)
      )
    case 'single':
      return generatingBy(dotGenerator, (sound, key) => {
        const { dot, localActor } = sound.generateDot(key, newRow)
        const actor = makeActor(sound.incarnation, 1)
        return { dot: { actor, counter: dot.counter }, localActor }
      })
  }
}

function generatingBy(dotGenerator: DotGenerator, generateDot: Mint): DotGenerator {
  return new Proxy(dotGenerator, {
    get(target, property) {
      if (property === 'generateDot') {
        return (...parameters: Parameters<DotGenerator['generateDot']>) =>
          generateDot(target, ...parameters)
      }
      const member: unknown = Reflect.get(target, property, target)
      return typeof member === 'function' ? member.bind(target) : member
    }
  })
}
