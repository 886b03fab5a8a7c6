/** Feature flags that every instance of an application keeps in memory, and that follow each change. */
import { type AnnealClient, connect, hasCode } from './anneal.ts'

const flagsOf = (client: AnnealClient) => client.consistentBucket<boolean>('flags')

export async function setFlag(client: AnnealClient, name: string, isOn: boolean): Promise<void> {
  // Unlike `retry` around a put, a transaction takes effect once, so no late copy can undo a newer change.
  await flagsOf(client).transaction((tx) => tx.put(name, isOn))
}

export async function deleteFlag(client: AnnealClient, name: string): Promise<void> {
  await flagsOf(client).transaction((tx) => tx.delete(name))
}

/** Yields all flags once they are loaded, and again after each change, until the signal aborts. */
export async function* followFlags(client: AnnealClient, signal: AbortSignal) {
  while (!signal.aborted) {
    const flags = new Map<string, boolean>()
    let isLoaded = false
    try {
      for await (const event of flagsOf(client).watch({ signal })) {
        if (event.type === 'put') flags.set(event.key, event.value)
        else if (event.type === 'delete') flags.delete(event.key)
        else isLoaded = true
        if (isLoaded) yield new Map(flags)
      }
    } catch (error) {
      // The watch may have missed a delete, so the loop loads all flags again.
      if (!hasCode(error, 'cursor_expired')) throw error
    }
  }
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
