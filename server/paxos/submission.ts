import { assert } from '../../core/assert.ts'
import type { Trace } from '../../core/trace.ts'
import type { ChangeFunction, Command, CommandIdentity, CommandOutcome } from './command.ts'

/** A command at its proposer. */
export class Submission implements Command {
  readonly change: ChangeFunction
  readonly argument: Uint8Array
  readonly identity: CommandIdentity | undefined
  readonly hasLeft: Command['hasLeft']
  /** Monotonic. The command is not applied after this time. */
  readonly deadlineMs: number
  readonly trace: Trace | undefined
  readonly #outcome = Promise.withResolvers<CommandOutcome>()
  readonly outcome = this.#outcome.promise
  #state: 'waiting' | 'proposed' | 'answered' = 'waiting'

  constructor(
    { change, argument, identity, hasLeft }: Command,
    deadlineMs: number,
    trace: Trace | undefined
  ) {
    this.change = change
    this.argument = argument
    this.identity = identity
    this.hasLeft = hasLeft
    this.deadlineMs = deadlineMs
    this.trace = trace
  }

  get state() {
    return this.#state
  }

  /** Records that the command's change is part of a version, which may take effect even if its round fails. */
  markProposed(): void {
    assert(
      this.#state === 'waiting',
      'a command is proposed at most once, and not after its answer'
    )
    this.#state = 'proposed'
  }

  /** Only the first answer counts. */
  answer(outcome: CommandOutcome): void {
    this.#state = 'answered'
    this.#outcome.resolve(outcome)
  }
}

export function unanswered(commands: readonly Submission[]): Submission[] {
  return commands.filter(({ state }) => state !== 'answered')
}
