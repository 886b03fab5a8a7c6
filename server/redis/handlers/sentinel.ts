/**
 * Every node acts as a sentinel that names itself as the master of any service. A client that loses its node asks the
 * next one, so failover needs no election.
 */
import { type Address, parseAddress } from '../../config/address.ts'
import { hasNoMessaging } from '../commands/refused.ts'
import { refuseCommand } from '../error-replies.ts'
import { EncodedReply, encodeReply, map, type Reply } from '../reply.ts'
import type { Session } from '../session.ts'
import { type CommandCall, type Handler, handlersOf } from './handler.ts'
import { runIdOf } from './server-info.ts'

const define = handlersOf('sentinel')
/** Some clients look their service up in the list of all. */
const listedServices = ['anneal', 'mymaster']
/** Most events of a sentinel start with a sign. */
const signedEvent = /^(\+|-|\[[-+]{2}\])[a-z*-]{1,40}$/
/** node-redis subscribes to the first of these, and Lettuce to the others. */
const unsignedEvents = [
  'switch-master',
  'failover-end',
  'failover-end-for-timeout',
  'fix-slave-config'
]
const isEvent = (channel: string) => signedEvent.test(channel) || unsignedEvents.includes(channel)
const subscriptionsMax = 64

export const sentinelHandlers: readonly Handler[] = [
  ...['master', 'primary'].flatMap((word) => [
    define(`sentinel|get-${word}-addr-by-name`, 3, (call) => {
      const { host, port } = ownAddress(call)
      return [host, String(port)]
    }),
    define(`sentinel|${word}`, 3, (call, [service = '']) => describeMaster(call, service))
  ]),
  ...['masters', 'primaries'].map((word) =>
    define(`sentinel|${word}`, 2, (call) =>
      listedServices.map((service) => describeMaster(call, service))
    )
  ),
  define('sentinel|replicas', 3, () => []),
  define('sentinel|slaves', 3, () => []),
  define('sentinel|myid', 2, ({ services }) => runIdOf(services.environment.nodeId)),
  define(
    'sentinel|sentinels',
    3,
    async ({ session, services }) => {
      const addresses = await session.admit('other', () => services.sharedTables.addresses())
      return addresses.map(([id, address]) =>
        describe(id, parseAddress(address), { name: id, flags: 'sentinel' })
      )
    },
    { runsAlone: true }
  ),
  define('role', 1, () => ['master', 0, []]),
  ...subscriptionHandlers('subscribe', 'unsubscribe'),
  ...subscriptionHandlers('psubscribe', 'punsubscribe')
]

/** Errors: `not_ready` if the client should ask another node. */
function ownAddress({ session, services }: CommandCall): Address {
  session.ticket('redisRead').checkReady()
  const { config } = services.environment
  const { advertise } = config.redis
  const { localAddress = '', localPort = 0 } = session.socket
  return advertise === null ? { host: localAddress, port: localPort } : parseAddress(advertise)
}

function describeMaster(call: CommandCall, name: string): Reply {
  const { environment, node } = call.services
  return describe(environment.nodeId, ownAddress(call), {
    name,
    flags: 'master',
    'role-reported': 'master',
    'num-slaves': '0',
    'num-other-sentinels': String(node.otherMemberCount()),
    quorum: '1'
  })
}

function describe(id: string, { host, port }: Address, fields: Record<string, string>): Reply {
  return map(Object.entries({ ...fields, ip: host, port: String(port), runid: runIdOf(id) }))
}

/** Clients subscribe to the events of their sentinel. The master of a node never changes, so there are none. */
function subscriptionHandlers(add: keyof Session['subscriptions'], remove: string): Handler[] {
  const more = {
    runsAlone: true,
    note: 'It takes only the channels of a sentinel, such as `+switch-master`. They have no messages.'
  } as const
  const subscribe: Handler['run'] = ({ session }, channels) => {
    const isTooMany = session.subscriptionCount + channels.length > subscriptionsMax
    if (isTooMany || !channels.every(isEvent)) refuseCommand(add, hasNoMessaging)
    return confirmEach(session, add, channels, (channel) => session.subscriptions[add].add(channel))
  }
  const unsubscribe: Handler['run'] = ({ session }, channels) => {
    const held = session.subscriptions[add]
    return confirmEach(session, remove, channels.length > 0 ? channels : [...held], (channel) =>
      held.delete(channel)
    )
  }
  return [define(add, -2, subscribe, more), define(remove, -1, unsubscribe, more)]
}

function confirmEach(
  session: Session,
  command: string,
  channels: readonly string[],
  change: (channel: string) => void
): EncodedReply {
  const confirm = (channel: string | null) => {
    if (channel !== null) change(channel)
    const reply = encodeReply([command, channel, session.subscriptionCount], session.protocol)
    // RESP3 sends the array as a push.
    if (session.protocol === 3) reply.write('>')
    return reply
  }
  return new EncodedReply(
    channels.length === 0 ? confirm(null) : Buffer.concat(channels.map(confirm))
  )
}
