import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ConfigError } from '../../../server/config/config-error.ts'
import { isForeignVariable } from '../../../server/config/config-layers.ts'
import { loadConfig } from '../../../server/config/load-config.ts'
import { settings } from '../../../server/config/settings.ts'

const load = (env: Record<string, string>) => loadConfig({ flags: {}, env, readFile: () => '' })

/** The variables that Kubernetes sets for a service. */
function ofService(name: string, host = '10.96.0.12'): Record<string, string> {
  const url = host.includes(':') ? `tcp://[${host}]` : `tcp://${host}`
  return {
    [`${name}_SERVICE_HOST`]: host,
    [`${name}_SERVICE_PORT`]: '8801',
    [`${name}_SERVICE_PORT_HTTP`]: '8801',
    [`${name}_SERVICE_PORT_PEER_GRPC`]: '9801',
    [`${name}_PORT`]: `${url}:8801`,
    [`${name}_PORT_8801_TCP`]: `${url}:8801`,
    [`${name}_PORT_8801_TCP_PROTO`]: 'tcp',
    [`${name}_PORT_8801_TCP_PORT`]: '8801',
    [`${name}_PORT_8801_TCP_ADDR`]: host,
    [`${name}_PORT_53_UDP`]: `udp://${host}:53`
  }
}

/** The variables that a container link sets. */
function ofLink(alias: string): Record<string, string> {
  return {
    ...ofService(alias),
    [`${alias}_PORT_8801_TCP_START`]: 'tcp://172.17.0.5:8801',
    [`${alias}_PORT_8801_TCP_PORT_END`]: '8803',
    [`${alias}_NAME`]: '/application/anneal',
    [`${alias}_ENV_PATH`]: '/bin',
    [`${alias}_ENV_ANNEAL_HTTP`]: '0.0.0.0:8801',
    [`${alias}_ENV_no_proxy`]: ''
  }
}

test('variables of services and links named anneal are ignored', () => {
  const plain = load({})
  const names = ['ANNEAL', 'ANNEAL_PEER', 'ANNEAL_PEERS', 'ANNEAL_HTTP', 'ANNEAL_0', 'ANNEAL_NODE']
  for (const name of [...names, 'ANNEAL_DATA', 'ANNEAL_SEEDS', 'ANNEAL_LOG', 'ANNEAL__X']) {
    assert.deepEqual(load(ofService(name)), plain, name)
    assert.deepEqual(load(ofService(name, 'fd00::12')), plain, name)
    assert.deepEqual(load(ofLink(name)), plain, name)
  }
  assert.equal(load({ ...ofLink('ANNEAL'), ANNEAL_ID: 'n7' }).node.id, 'n7')
})

test('a mistyped setting is still refused, with its value', () => {
  const typed = {
    ANNEAL_PORT: '8801',
    ANNEAL_HTTP_PORT: '127.0.0.1:8801',
    ANNEAL_PEER_PORT: '9801',
    ANNEAL_NAME: 'orders',
    ANNEAL_SERVICE: 'orders',
    ANNEAL_HOST: '10.0.0.1',
    ANNEAL_REPAIR__INTERVAL: '5',
    ANNEAL_ENV: 'production'
  }
  for (const [variable, written] of Object.entries(typed)) {
    assert.throws(
      () => load({ [variable]: written }),
      (thrown) =>
        thrown instanceof ConfigError &&
        thrown.message.includes(variable) &&
        thrown.message.includes(written)
    )
  }
})

test('no setting has a variable that would be ignored', () => {
  for (const { variables, secret } of settings) {
    for (const variable of [
      ...variables,
      ...(secret ? variables.map((name) => `${name}_FILE`) : [])
    ]) {
      assert.ok(!isForeignVariable(variable, '1'), variable)
    }
  }
})
