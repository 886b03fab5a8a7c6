import { makeObjectKey } from '../../../storage/rows/keys.ts'
import type { DotGenerator } from '../../../storage/versions/dot-generator.ts'
import { type Actor, epochOf, makeActor } from '../../../storage/versions/version-vector.ts'
import { newRow } from '../../storage/open-store.ts'

/** Rules of the version scheme that tests break on purpose, to show that the oracle detects lost writes. */
export interface Rules {
  /** Whether the coordinator sends its merged row or only the new version. */
  readonly replicate: 'merged' | 'version'
  /** The incarnation after a crash. */
  readonly afterCrash: 'renew' | 'keep' | 'rewind'
  /** When a row keeps its actor. */
  readonly epochs: 'sound' | 'foreign' | 'forgetful' | 'single'
  /** The context returned to a writer: the writes it saw, its version's causal context, or the whole row. */
  readonly answer: 'seen' | 'causalContext' | 'row'
  /** Whether a context of heads requires a row that knows them. */
  readonly heads: 'completed' | 'taken'
  /** What becomes of a put whose heads are out of reach. A refusal is sound too, and a delete always gets one. */
  readonly headsOutOfReach: 'blind' | 'refused' | 'superseded'
  /** Whether a context carries the latest time that its writer saw. */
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
  headsOutOfReach: 'blind',
  contextTime: 'kept',
  confirm: 'durable'
}

const otherKey = makeObjectKey(Buffer.alloc(8, 9), Buffer.from('bucket'), Buffer.from('other'))

type GenerateDot = (
  dotGenerator: DotGenerator,
  ...[key, row, unseen]: Parameters<DotGenerator['generateDot']>
) => ReturnType<DotGenerator['generateDot']>

/** Wraps a dot generator to break its choice of actor as `epochs` says. */
export function dotGeneratorUnder(
  rules: Rules,
  dotGenerator: DotGenerator,
  lastActor: Actor | null
): DotGenerator {
  switch (rules.epochs) {
    case 'sound':
      return dotGenerator
    case 'foreign':
      // A row that returns from another node keeps its former actor. Using another key bypasses the recent dots, which
      // would prevent that.
      return generatingBy(dotGenerator, (sound, _key, row, unseen) => {
        const localActor = row.localActor ?? lastActor
        if (localActor === null) return sound.generateDot(otherKey, row, unseen)
        const context = new Map([[localActor, epochOf(localActor)], ...row.context])
        return sound.generateDot(otherKey, { ...row, localActor, context }, unseen)
      })
    case 'forgetful':
      // Ignores the recent dots of the row.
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

function generatingBy(dotGenerator: DotGenerator, generateDot: GenerateDot): DotGenerator {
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
