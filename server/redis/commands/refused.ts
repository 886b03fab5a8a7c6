export const referencePage = 'docs/reference/redis.md'
export const needsSeveralKeys =
  'it needs several keys at once (keep the data in one key, or send a command for each key in one MULTI)'
export const hasNoMessaging =
  'Anneal has no publish and subscribe (watch a bucket over HTTP instead)'

/** The commands of Valkey that have no handler, by the reason. */
const namesByReason = {
  'Anneal has no blocking commands':
    'blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin',
  'Anneal has no lists':
    'lindex linsert llen lmove lmpop lpop lpos lpush lpushx lrange lrem lset ltrim rpop rpoplpush rpush rpushx',
  'Anneal has no streams':
    'xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim',
  [hasNoMessaging]: 'publish pubsub spublish ssubscribe sunsubscribe',
  [needsSeveralKeys]: `copy lcs move msetex renamenx sdiff sdiffstore sinter sintercard sinterstore smove sort sort_ro sunion sunionstore
    swapdb zdiff zdiffstore zinter zintercard zinterstore zmpop zrangestore zunion zunionstore`,
  'Anneal has no bitmaps, HyperLogLogs or geospatial indexes': `bitcount bitfield bitfield_ro bitop bitpos getbit setbit pfadd pfcount
    pfdebug pfmerge pfselftest geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch
    geosearchstore`,
  'only a whole key can expire':
    'hexpire hexpireat hexpiretime hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl',
  'Anneal has scripts, but no functions, modules or debugger':
    'fcall fcall_ro function module script|debug',
  'Anneal stores its keys in another way':
    'debug dump memory migrate object randomkey restore restore-asking',
  'every acknowledged write is already stored on a majority of its replicas':
    'bgrewriteaof bgsave lastsave save wait waitaof',
  'every node serves every key, so connect as to a standalone server':
    'asking cluster clusterscan failover psync readonly readwrite replconf replicaof slaveof sync',
  'Anneal answers every command and does not track what a client has read':
    'client|caching client|getredir client|reply client|tracking client|trackinginfo',
  'use the `anneal` command, the settings and the metrics to administer a cluster': `acl client|import-source client|kill client|pause
    client|unblock client|unpause commandlog config|resetstat config|rewrite config|set latency monitor sentinel|failover
    sentinel|monitor sentinel|remove sentinel|reset sentinel|set shutdown slowlog`,
  'the reference describes the commands':
    'client|help command|getkeys command|getkeysandflags command|help config|help lolwut script|help sentinel|help'
}

/** The reason for each refused command. */
export const refusals: ReadonlyMap<string, string> = new Map(
  Object.entries(namesByReason).flatMap(([reason, names]) =>
    names.split(/\s+/).map((name) => [name, reason] as const)
  )
)
