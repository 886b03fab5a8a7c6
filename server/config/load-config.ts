import { amount } from '../../core/wording.ts'
import { replicaCount } from '../../ring/replication.ts'
import { formatAddress, isLoopback } from './address.ts'
import { formatByteSize } from './byte-size.ts'
import type { Contradiction } from './config-error.ts'
import { ConfigError, refuseContradictions } from './config-error.ts'
import {
  type ConfigFlags,
  type Environment,
  environmentLayer,
  fileLayer,
  flagLayer,
  type ReadFile
} from './config-layers.ts'
import { isPublishedSecret, whyGuessable } from './guessable-secret.ts'
import { processProblems } from './processes.ts'
import { describeReplication, replicationOf } from './replicas-setting.ts'
import { type Config, configSchema } from './schema.ts'
import { isDefinition, type SettingTree } from './setting-kinds.ts'
import { missingTlsSettings, tlsListeners, tlsSettingsOf } from './tls-settings.ts'

export interface ConfigSources {
  readonly flags: ConfigFlags
  readonly env: Environment
  readonly readFile: ReadFile
}

/**
 * Builds the frozen configuration of a node. Precedence: flags, environment, file, defaults.
 *
 * Errors: ConfigError with the problems of all sources. An overridden value is checked too, because it takes effect once
 * the override is removed.
 */
export function loadConfig(given: ConfigSources): Config {
  return loadConfigWithSources(given).config
}

export interface LoadedConfig {
  readonly config: Config
  /** The flag, variable or file of each setting that is given, by path. */
  readonly sources: ReadonlyMap<string, string>
}

/** Like `loadConfig`, but also tells where each setting comes from. */
export function loadConfigWithSources({ flags, env, readFile }: ConfigSources): LoadedConfig {
  const layers = [flagLayer(flags), environmentLayer(env, readFile)]
  if (flags.config !== undefined) layers.push(fileLayer(flags.config, readFile))
  const problems = layers.flatMap((layer) => layer.problems)
  if (problems.length > 0) throw new ConfigError(problems)

  const values = new Map(layers.toReversed().flatMap((layer) => [...layer.values]))
  const { node, ...rest } = fillIn(configSchema, '', values) as Config
  const data = node.data.replaceAll('{id}', node.id)
  const config = Object.freeze({ node: Object.freeze({ ...node, data }), ...rest })
  refuseContradictions('in combination', findContradictions(config))
  return { config, sources: new Map(layers.toReversed().flatMap((layer) => [...layer.sources])) }
}

function fillIn(tree: SettingTree, prefix: string, values: Map<string, unknown>): object {
  const entries = Object.entries(tree).map(([key, entry]) => {
    const path = prefix + key
    if (!isDefinition(entry)) return [key, fillIn(entry, `${path}.`, values)]
    return [key, Object.freeze(values.has(path) ? values.get(path) : entry.default)]
  })
  return Object.freeze(Object.fromEntries(entries))
}

/** Finds settings that are valid alone but not together. */
function findContradictions(config: Config): readonly Contradiction[] {
  const { node, cluster, replication, http, redis } = config
  const problems: Contradiction[] = []
  const report = (...found: Contradiction) => problems.push(found)
  const replicas = replicaCount(replicationOf(replication))
  for (const name of ['r', 'w'] as const) {
    const quorum = replication[name]
    if (typeof quorum !== 'number' || quorum <= replicas) continue
    const problem = `${quorum} can never be reached: there ${replicas === 1 ? 'is' : 'are'} ${amount(replicas, 'replica')} (${describeReplication(replicationOf(replication))})`
    report(`replication.${name}`, problem, 'lower it, or use quorum')
  }
  problems.push(...secretProblems(config), ...clientProblems(config))
  if (http.auth.rootTokenFile === null && http.cors.origins.length > 0) {
    const problem =
      'is set on a node without tokens, so any script on those sites could read, write and administer'
    report('http.cors.origins', problem, 'set http.auth.rootTokenFile, and give the pages a token')
  }
  if (cluster.previousSecret !== null && cluster.secret === null) {
    report('cluster.previousSecret', 'is set without cluster.secret', 'set the new secret too')
  } else if (cluster.previousSecret !== null && cluster.acceptNoSecret) {
    report('cluster.acceptNoSecret', 'is set with cluster.previousSecret', 'remove one of them')
  }
  const { maxInFlightBytes, maxValueBytes } = config.limits
  if (maxInFlightBytes !== null && maxInFlightBytes < maxValueBytes) {
    const problem = `${formatByteSize(maxInFlightBytes)} is less than limits.maxValueBytes, ${formatByteSize(maxValueBytes)}`
    report('limits.maxInFlightBytes', problem, 'raise it, or lower the other')
  }
  if (http.defaultTimeoutMs > http.requestTimeoutMs) {
    const problem = `${http.defaultTimeoutMs} is longer than http.requestTimeoutMs, ${http.requestTimeoutMs}`
    report('http.defaultTimeoutMs', problem, 'lower it, or raise the other')
  }
  problems.push(...missingTlsSettings(config), ...processProblems(config))
  if (node.http === node.peer && !node.http.endsWith(':0')) {
    report('node.http', `${node.http} is also node.peer`, 'give each its own address')
  }
  if ([node.http, node.peer].some((other) => other === redis.listen && !other.endsWith(':0'))) {
    report(
      'redis.listen',
      `${redis.listen} is also node.http or node.peer`,
      'give each its own address'
    )
  }
  return problems
}

/**
 * Refuses an address beyond loopback unless the secret keeps strangers out. Otherwise any host on the network could join the
 * cluster or forge a causal context. `cluster.previousSecret` may be weak, so that a weak secret can be replaced node by node.
 */
function secretProblems(config: Config): Contradiction[] {
  const { node, cluster, http } = config
  const exposed = (['peer', 'http'] as const).find((name) => !isLoopback(node[name]))
  if (exposed === undefined || cluster.insecure) return []
  const where = `node.${exposed} ${node[exposed]} is not a loopback address`
  if (cluster.secret === null) {
    const advice = 'set ANNEAL_CLUSTER_SECRET_FILE, or accept the risk with cluster.insecure: true'
    return [['cluster.secret', `is missing, and ${where}`, advice]]
  }
  const isSecured =
    http.auth.rootTokenFile !== null ||
    tlsListeners.some((listener) => tlsSettingsOf(config, listener).cert !== null)
  const weakness =
    isSecured && isPublishedSecret(cluster.secret)
      ? 'is the one that is published with the sources, although the node has tokens or TLS'
      : whyGuessable(cluster.secret)
  if (weakness === null) return []
  const advice =
    'create a secret with `head -c 32 /dev/urandom | base64 > FILE`, and set ANNEAL_CLUSTER_SECRET_FILE. A running cluster keeps the old one as cluster.previousSecret until all nodes have the new one'
  return [['cluster.secret', `${weakness}, and ${where}`, advice]]
}

/** Refuses an address for clients beyond loopback without tokens, or with tokens that the network can read, unless the operator accepts that. */
function clientProblems(config: Config): Contradiction[] {
  const where = exposureToClients(config)
  if (where === null) return []
  const { rootTokenFile, open } = config.http.auth
  if (rootTokenFile === null) {
    const problem = `is missing, and ${where} is not a loopback address, so any client could read, write and administer`
    const advice =
      'set ANNEAL_HTTP__AUTH__ROOT_TOKEN_FILE, or accept the risk with http.auth.open: true (ANNEAL_HTTP__AUTH__OPEN=true)'
    return open ? [] : [['http.auth.rootTokenFile', problem, advice]]
  }
  const { cert, allowPlain } = tlsSettingsOf(config, 'http')
  if (cert !== null || allowPlain) return []
  const problem = `is missing, and ${where} is not a loopback address, so the tokens would cross the network as plain text`
  const advice = 'give the node a certificate, or accept the risk with http.tls.allowPlain: true'
  return [['http.tls.cert', problem, advice]]
}

/** Names the setting through which other machines reach the client ports, with its value. Null if they cannot. */
function exposureToClients({ node, redis }: Config): string | null {
  const listeners = Object.entries({ 'node.http': node.http, 'redis.listen': redis.listen })
  const exposed = listeners.find(([, address]) => address !== null && !isLoopback(address))
  if (node.publishedOn === null) return exposed?.join(' ') ?? null
  const published = formatAddress({ host: node.publishedOn.replaceAll(/[[\]]/g, ''), port: 0 })
  return isLoopback(published) ? null : `node.publishedOn ${node.publishedOn}`
}

/** Whether the operator has told the node to accept a second secret. */
export function isChangingSecret({ cluster }: Config): boolean {
  return cluster.acceptNoSecret || (cluster.previousSecret ?? cluster.secret) !== cluster.secret
}
