import { parseInt64 } from '../../data/key-changes.ts'
import { set } from '../reply.ts'
import { commandsOf, failSyntax, type KeyCommand } from './key-command.ts'
import { countOf, membersOf, randomMembers, randomNote, sample, scan, scanNote } from './members.ts'

const { reads, writes } = commandsOf('sets')

export const setCommands: readonly KeyCommand[] = [
  writes('sadd', -3, (key, members) => {
    const present = key.collection('set')
    return key.put(
      'set',
      members.filter((member) => !present.has(member)).map((member) => [member, null])
    )
  }),
  writes('srem', -3, (key, members) => key.remove('set', members)),
  reads('scard', 2, (key) => key.collection('set').size),
  reads('sismember', 3, (key, [member = '']) => Number(key.collection('set').has(member))),
  reads('smismember', -3, (key, members) =>
    members.map((member) => Number(key.collection('set').has(member)))
  ),
  reads('smembers', 2, (key) => {
    const members = membersOf(key.entries('set'))
    // A set has no order, but Valkey returns a small set of integers sorted, and applications come to rely on that.
    if (members.length <= 512 && members.every((member) => parseInt64(member) !== null))
      members.sort((a, b) => Number(BigInt(a) - BigInt(b)))
    return set(members)
  }),
  writes('spop', -2, (key, [countText, ...extra]) => {
    if (extra.length > 0) failSyntax()
    const count = countOf(countText ?? '1')
    const members = membersOf(sample(key, 'set', count))
    key.remove('set', members)
    return countText === undefined ? (members[0] ?? null) : set(members)
  }),
  reads('srandmember', -2, randomMembers('set'), randomNote),
  reads('sscan', -3, scan('set'), scanNote)
]
