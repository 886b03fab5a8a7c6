import { executionAsyncResource } from 'node:async_hooks'
import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'

const kept: object[] = []

/**
 * Keeps one instance of each object that Node.js creates for every request. This affects only speed (decision 0019).
 *
 * V8 reserves room for the fields of a class after its seventh instance. If a garbage collection has freed the earlier
 * instances, as it does between two readiness probes, it reserves almost none. Every later request then stores its fields
 * in a hash table, until the process ends.
 */
export function keepObjectShapes(): void {
  const request = new IncomingMessage(new Socket())
  kept.push(request, new ServerResponse(request), new TLSSocket(new Socket()))
  process.nextTick(() => kept.push(executionAsyncResource()))
}

/** After this many instances, V8 no longer changes the room that it reserves for the fields of a class. */
const settledInstances = 16

/**
 * Keeps the first instance of a class until V8 has reserved room for its fields, for the reason that `keepObjectShapes`
 * gives. A class needs a keeper if every request creates an instance with more than a dozen fields.
 */
export class ShapeKeeper {
  #first: object | null = null
  #instances = 0

  /** Call this from the constructor. */
  note(instance: object): void {
    if (this.#instances === settledInstances) return
    this.#first = ++this.#instances === settledInstances ? null : (this.#first ?? instance)
  }
}
