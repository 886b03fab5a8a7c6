import { AnnealError, DecodeError, type ErrorCode } from '../../../core/errors.ts'
import type { SeededRandom } from '../world/seeded-random.ts'

export type Verdict = 'accepted' | 'refused'

/** Returns a mutated copy of `input`, which may contain parts of `donor`. */
export type Mutator = (random: SeededRandom, input: Buffer, donor: Buffer) => Buffer

/** A decoder of untrusted input, with the rules that must hold for every input. */
export interface FuzzTarget {
  readonly name: string
  /** Valid inputs to mutate. */
  readonly corpus: readonly Buffer[]
  /** Inputs to splice from. They need not be valid. */
  readonly donors: readonly Buffer[]
  readonly mutate: Mutator
  /** Throws if the input breaks a rule. */
  readonly run: (input: Buffer) => Verdict | Promise<Verdict>
}

export class BrokenRule extends Error {
  constructor(message: string) {
    super(message)
    this.name = 'BrokenRule'
  }
}

export function mustHold(holds: boolean, rule: string): asserts holds {
  if (!holds) throw new BrokenRule(rule)
}

/** Error messages reach logs and responses, so they must not echo a whole input. */
const refusalCharactersMax = 1000

export type Attempt<T> = { readonly ok: true; readonly value: T } | { readonly ok: false }

/** Runs a decoder and catches only its documented error: DecodeError, or AnnealError with the given code. */
export function attempt<T>(decode: () => T, refusal: 'decode error' | ErrorCode): Attempt<T> {
  try {
    return { ok: true, value: decode() }
  } catch (thrown) {
    const documented =
      refusal === 'decode error'
        ? thrown instanceof DecodeError
        : thrown instanceof AnnealError && thrown.code === refusal
    if (!(thrown instanceof Error) || !documented) throw thrown
    mustHold(thrown.message !== '', 'a refusal says why')
    mustHold(
      thrown.message.length <= refusalCharactersMax,
      `a refusal of ${thrown.message.length} characters, which is more than ${refusalCharactersMax}`
    )
    return { ok: false }
  }
}

/** Returns a membership test for `inputs`. */
export function isAmong(inputs: readonly Buffer[]): (input: Uint8Array) => boolean {
  const known = new Set(inputs.map((input) => input.toString('latin1')))
  return (input) => known.has(Buffer.from(input).toString('latin1'))
}
