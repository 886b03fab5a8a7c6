/**
 * Feature flags that every instance of an application keeps in memory, and that follow each change. Run the loop over
 * `followFlags` in the background. While the cluster is unreachable, the application keeps the last flags that it has seen.
 */
import { type AnnealClient, connect } from './anneal.ts'

const flagsOf = (client: AnnealClient) => client.consistentBucket<boolean>('flags')

export async function setFlag(client: AnnealClient, name: string, isOn: boolean): Promise<void> {
  // Unlike `retry` around a put, a transaction takes effect once, so no late copy can undo a newer change.
  await flagsOf(client).transaction((tx) => tx.put(name, isOn))
}

export async function deleteFlag(client: AnnealClient, name: string): Promise<void> {
  await flagsOf(client).transaction((tx) => tx.delete(name))
}

/** Yields all flags once they are loaded, and again after each change, until the signal aborts. */
export function followFlags(client: AnnealClient, signal: AbortSignal) {
  const onInvalid = (name: string) => console.error(`the flag ${name} is not JSON, so it is off`)
  return flagsOf(client).mirror({ signal, onInvalid })
}

if (import.meta.main) {
  const client = connect()
  await setFlag(client, 'new-checkout', false)
  for await (const flags of followFlags(client, new AbortController().signal)) {
    console.log('new-checkout is', flags.get('new-checkout') ? 'on' : 'off')
    if (flags.get('new-checkout')) break
    await setFlag(client, 'new-checkout', true)
  }
}
