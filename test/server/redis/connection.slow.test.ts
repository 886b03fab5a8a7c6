/** What the connected node answers itself must equal Valkey's answer, byte for byte. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findHandler } from '../../../server/redis/handlers/table.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { RawConnection } from '../../support/raw-connection.ts'
import { lacksValkey, startValkey } from './differential/valkey.ts'
import { redisPortOf } from './redis-client.ts'

const sha = 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db'

/** Each is sent on a connection of its own. A semicolon stands for the end of a line. */
const dialogues = [
  'PING;ping a;PING a b;ECHO;ECHO "";;  ;*0;*-1;TIME 1;ROLE',
  String.raw`ECHO "a\x00\xfF\n\q\"";ECHO 'a\'b\n';ECHO a"b c";ECHO "a"b;ECHO 'a'"b";ECHO "open`,
  ...[
    '*x',
    '*01',
    '*2147483648',
    '*1;+PING',
    '*1;$-1',
    '*1;$1073741824',
    '*1;$4;PINGxx',
    '*1;$4\rxPING'
  ],
  `nothing;nothing a "b\\r\\nc" ${'x'.repeat(200)} y;client|id;CLIENT;CLIENT what;CONFIG GET;SCRIPT;COMMAND what`,
  'SELECT 16;SELECT -1;SELECT x;SELECT 99999999999;SET a 0;SELECT 15;GET a;SET a 15;FLUSHDB;GET a;SELECT 0;GET a;FLUSHDB x;FLUSHALL ASYNC;DBSIZE',
  'CLIENT GETNAME;CLIENT SETNAME "a b";CLIENT SETNAME a;CLIENT GETNAME;CLIENT SETINFO LIB-NAME x;CLIENT SETINFO lib-ver "a b";CLIENT SETINFO x y;CLIENT NO-EVICT x',
  'HELLO 4;HELLO x;HELLO 2 what;HELLO 2 AUTH a;HELLO 2 AUTH default wrong;AUTH wrong;AUTH a b c;PING;CONFIG GET databases nothing;COMMAND INFO nothing;INFO nothing',
  'MULTI;RESET;GET a;PING;GET;nothing;HELLO 3;EXEC;*11',
  'RESET;*1;$16385',
  'MSET a 1 b;MSET a 1 b 2 a 3;HSET h f v;MGET a h c b a;EXISTS a a b c;TOUCH a c;MSETNX a 1;MSETNX c 1;DEL a a b d;UNLINK h c',
  'RENAME a b;SET a 1 PXAT 99999999999999;RENAME a a;SADD b x;RENAME a b;PEXPIRETIME b;MGET a b;ZADD z 1 m;RENAME z b;TYPE b;TTL b',
  String.raw`SET "" 0;KEYS *;KEYS "";SET "\xff" 1;SET "\xff\xff" 2;MGET "" "\xff" "\xff\xff";KEYS ?;KEYS "\xff\xff*";DBSIZE`,
  String.raw`SET hello 1;KEYS h?l*o;KEYS h[^e]*;KEYS h[f-a]llo;KEYS \hello;KEYS hell[o;KEYS *l*l*l*;KEYS hello**;KEYS h[]ello`,
  'SET a 1;SADD s m;SCAN 0 TYPE set;SCAN 0 MATCH a COUNT 50;SCAN x;SCAN -1;SCAN 0 COUNT 0;SCAN 0 COUNT x;SCAN 0 MATCH;SCAN 0 TYPE x;SCAN 0 a b',
  'EXEC;DISCARD;MULTI;EXEC;MULTI;SET a 1;DISCARD;GET a;MULTI;SET a 1;GET;EXEC;MULTI;nothing;EXEC;MULTI;EXEC 1;EXEC',
  'MULTI;MULTI;EXEC;MULTI;WATCH a;EXEC',
  'SET a 1;MULTI;INCR a;PING;SADD a m;MSET a 5 b 6;MSET a 1 b;MGET a b;SELECT 1;GET a;UNWATCH;EXEC;GET a',
  'WATCH a a;MULTI;SET a 1;EXEC;WATCH a;SET a 1;WATCH a;MULTI;DEL a;SELECT 1;EXEC;GET a;WATCH a;DEL a;UNWATCH;MULTI;EXEC',
  'WATCH a;SET a 1;DEL a;MULTI;EXEC;SET a 1;WATCH a;FLUSHDB;MULTI;EXEC;WATCH a;DEL a;GET a;MULTI;EXEC',
  `SCRIPT FLUSH;EVALSHA ${sha} 0;EVALSHA x 0;EVAL "return 1" 0;EVALSHA_RO ${sha.toUpperCase()} 1 a;SCRIPT EXISTS ${sha} x;SCRIPT SHOW ${sha};SCRIPT FLUSH x;SCRIPT KILL`,
  `SCRIPT FLUSH;MULTI;SCRIPT LOAD "return 1";EVALSHA ${sha} 1 a;EXEC;EVALSHA ${sha} 2 a;EVAL x -1;EVAL x y;SCRIPT LOAD "return +"`,
  'UNSUBSCRIBE;SUBSCRIBE +switch-master;PSUBSCRIBE [-+]sdown;PING;GET a;UNSUBSCRIBE;PUNSUBSCRIBE a;PUNSUBSCRIBE;PING',
  'SUBSCRIBE +sdown switch-master failover-end failover-end-for-timeout fix-slave-config;PING'
]

async function converse(port: number, protocol: number, dialogue: string): Promise<string[]> {
  const connection = await RawConnection.open(`redis://127.0.0.1:${port}`)
  connection.send(`HELLO ${protocol} AUTH default ${rootToken}\r\nFLUSHALL\r\n`)
  const { length } = await connection.receivedTimes('+OK\r\n', 1)
  connection.send(`${dialogue};QUIT;PING;`.replaceAll(';', '\r\n'))
  return (await connection.closed()).slice(length).split('\r\n')
}

test('a connection behaves as with Valkey', { skip: lacksValkey }, async (t) => {
  const cluster = await ClusterProcess.start({
    nodes: 1,
    servesRedis: true,
    needsTokens: true,
    // One dialogue uses two databases in a transaction.
    set: ['replication.n=1', 'redis.multiAcrossKeys=allow']
  })
  t.after(() => cluster.stop())
  const valkey = await startValkey(t, '--requirepass', rootToken)
  for (const dialogue of dialogues) {
    await t.test(JSON.stringify(dialogue.slice(0, 60)), async () => {
      for (const protocol of [2, 3])
        assert.deepEqual(
          await converse(redisPortOf(cluster.node(1)), protocol, dialogue),
          await converse(valkey, protocol, dialogue)
        )
    })
  }

  await t.test('every command of Valkey works, or is refused with a reason', async () => {
    const names = (await converse(valkey, 2, 'COMMAND LIST')).filter((line) => /^[a-z]/.test(line))
    const isUnknown = (name: string) => {
      try {
        return !findHandler(name.split('|'))
      } catch (thrown) {
        return /unknown/.test(String(thrown))
      }
    }
    assert.ok(names.length > 300)
    assert.deepEqual(names.filter(isUnknown), [])
  })
})
