import { executionAsyncResource } from 'node:async_hooks'
import { nextTick } from 'node:process'
import { setFlagsFromString } from 'node:v8'

/** As for fields whose names stand in the program. */
const computedNamesMax = 128

const kept: object[] = []

/**
 * Keeps what every request makes in Node.js from becoming slow for as long as the process runs, which V8 does by chance.
 *
 * How much room the objects of a constructor get is settled by its first seven. Where V8 collects garbage just before the
 * seventh it has forgotten what the others became, and gives nearly none. An object that then gets more than a dozen fields
 * with computed names outside of that room becomes a hash table. Requests and answers of HTTP do: one node in several took
 * a fifth more of the processors for each write.
 *
 * V8 also forgets the shape of objects when it collects garbage while there are none, and makes those with computed names in a
 * slow way from then on. One of the objects that `process.nextTick` makes, of which every request takes several, is kept.
 */
export function keepObjectShapes(): void {
  setFlagsFromString(`--fast-properties-soft-limit=${computedNamesMax}`)
  nextTick(() => kept.push(executionAsyncResource()))
}
