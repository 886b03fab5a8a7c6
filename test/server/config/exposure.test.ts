import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from '../../../server/config/load-config.ts'

const env = { ANNEAL_CLUSTER_SECRET: 'the random secret of this test' }
const load = (...set: string[]) => loadConfig({ flags: { set }, env, readFile: () => '' })
const tokens = 'http.auth.rootTokenFile=t'

test('tokens without TLS need an explicit setting on any address but loopback', () => {
  const peerTls = ['peer.tls.cert=c', 'peer.tls.key=k', 'peer.tls.ca=a']
  for (const exposed of ['node.http=0.0.0.0:1', 'redis.listen=10.0.0.1:1', 'node.publishedOn=::']) {
    for (const other of [[], ['http.auth.open=true', 'cluster.insecure=true'], peerTls])
      assert.throws(() => load(tokens, exposed, ...other), /http\.tls\.allowPlain: true/)
    assert.equal(load(tokens, exposed, 'http.tls.allowPlain=true').http.tls.cert, null)
    assert.equal(load(tokens, exposed, 'http.tls.cert=c', 'http.tls.key=k').http.tls.cert, 'c')
  }
  assert.equal(load(tokens).http.auth.rootTokenFile, 't')
})
