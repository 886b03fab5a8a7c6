/** Moves an amount between two accounts. No reader sees it in both, or in neither. */
import { type AnnealClient, connect } from './anneal.ts'

const balancesOf = (client: AnnealClient) => client.consistentBucket<number>('balances')

export function transfer(client: AnnealClient, from: string, to: string, amount: number) {
  return balancesOf(client).transaction(async (tx) => {
    const [source, target] = await tx.getMany([from, to])
    if (!source || !target || from === to) throw new Error('a transfer needs two accounts')
    if (!(amount > 0 && amount <= source.value)) throw new Error('the amount is not available')
    tx.put(from, source.value - amount)
    tx.put(to, target.value + amount)
  })
}

/** Returns the sum of up to 16 balances at one instant. */
export async function total(client: AnnealClient, accounts: readonly string[]): Promise<number> {
  const entries = await balancesOf(client).getMany(accounts)
  return entries.reduce((sum, entry) => sum + (entry?.value ?? 0), 0)
}

if (import.meta.main) {
  const client = connect()
  const balances = balancesOf(client)
  await balances.atomic().put('ada', 100).put('bob', 0).commit()
  await Promise.all([10, 20].map((amount) => transfer(client, 'ada', 'bob', amount)))

  const ada = await balances.get('ada')
  if (ada === null) throw new Error('there is no such account')
  const renamed = await balances
    .atomic()
    .check(ada, { key: 'countess', etag: null }) // `ada` is unchanged, and `countess` has no value
    .put('countess', ada.value)
    .delete('ada')
    .commit()
  if (!renamed.ok) console.log(`the check of ${renamed.key} has failed`)

  const entries = await balances.getMany(['countess', 'bob'])
  console.log('the balances:', entries.map((entry) => entry?.value).join(', '))
  console.log('the total:', await total(client, ['countess', 'bob']))
  await balances.delete('countess')
}
