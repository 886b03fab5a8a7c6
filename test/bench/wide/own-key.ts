import { randomInt } from 'node:crypto'
import { keyName } from '../../../cli/bench/keys.ts'
import type { GoPlan } from '../compare/go-generator.ts'

/** Chooses a key that no other lane chooses, so that its writes cause neither siblings nor conflicts. */
export function ownKey({ keys, inFlight }: GoPlan, lane: number): string {
  return keyName(lane + inFlight * randomInt(Math.floor(keys / inFlight)))
}
