import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { runCommand } from '../../support/run-command.ts'
import { Server } from '../compare/other-stores.ts'

/** The packages of the JDK that Cassandra 5 reaches into. */
const openedPackages = [
  ...[
    'java.io',
    'java.lang',
    'java.lang.module',
    'java.lang.ref',
    'java.lang.reflect',
    'java.nio',
    'java.util',
    'jdk.internal.loader',
    'jdk.internal.math',
    'jdk.internal.misc',
    'jdk.internal.module',
    'jdk.internal.ref',
    'jdk.internal.reflect',
    'sun.nio.ch'
  ].map((name) => `java.base/${name}`),
  'java.management/com.sun.jmx.remote.security',
  'java.management.rmi/com.sun.jmx.remote.internal.rmi',
  'java.rmi/sun.rmi.registry',
  'java.rmi/sun.rmi.server',
  'jdk.management/com.sun.management.internal'
]

const logSettings = `<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%level %msg%n</pattern></encoder></appender>
  <root level="WARN"><appender-ref ref="out"/></root>
</configuration>`

/** What one benchmark adds to cassandra.yaml and to the options of the JVM. */
export interface CassandraTuning {
  readonly yaml: object
  readonly javaOptions: readonly string[]
}

export interface CassandraSettings {
  /** The folder with the jar files of Cassandra and its libraries. */
  readonly jars: string
  readonly tuning: CassandraTuning
  readonly folder: string
  /** All nodes use the same ports for clients and peers, each on a loopback address of its own. */
  readonly host: string
  readonly hosts: readonly string[]
  readonly clientPort: number
  readonly peerPort: number
  readonly jmxPort: number
}

/** One node of Cassandra 5, on Java 17. */
export class CassandraProcess {
  readonly #settings: CassandraSettings
  #server: Server | null = null

  constructor(settings: CassandraSettings) {
    const { folder } = settings
    this.#settings = settings
    mkdirSync(join(folder, 'triggers'), { recursive: true })
    // JSON is a part of YAML.
    writeFileSync(join(folder, 'cassandra.yaml'), JSON.stringify(configurationOf(settings)))
    writeFileSync(join(folder, 'cassandra-rackdc.properties'), 'dc=one\nrack=one\n')
    writeFileSync(join(folder, 'logback.xml'), logSettings)
  }

  get host(): string {
    return this.#settings.host
  }

  get pid(): number {
    return this.#server?.pid ?? 0
  }

  spawn(): void {
    const { jars, folder, host, jmxPort, tuning } = this.#settings
    const agent = readdirSync(jars).find((name) => name.startsWith('jamm-'))
    if (agent === undefined) throw new Error(`${jars} lacks jamm-*.jar, a library of Cassandra`)
    const args = [
      ...this.#javaOptions(),
      ...['-Xms2G', '-Xmx2G', '-XX:+UseG1GC', `-javaagent:${join(jars, agent)}`],
      ...tuning.javaOptions,
      '-Dcassandra-foreground=yes',
      `-Dcassandra.config=${pathToFileURL(join(folder, 'cassandra.yaml'))}`,
      `-Dcassandra.storagedir=${folder}`,
      `-Dcassandra.jmx.local.port=${jmxPort}`,
      '-Dcassandra.ring_delay_ms=1000',
      '-Dcassandra.skip_wait_for_gossip_to_settle=0',
      'org.apache.cassandra.service.CassandraDaemon'
    ]
    this.#server = new Server('java', args, host)
  }

  assertRunning(): void {
    this.#server?.assertRunning()
  }

  /** Sends its signal at once, so it also works while this process exits. */
  async kill(): Promise<void> {
    const server = this.#server
    this.#server = null
    await server?.kill()
  }

  /** Resolves with the output of the command. */
  nodetool(...args: readonly string[]): Promise<string> {
    const tool = ['org.apache.cassandra.tools.NodeTool', '-p', String(this.#settings.jmxPort)]
    return runCommand('java', ...this.#javaOptions(), '-XX:TieredStopAtLevel=1', ...tool, ...args)
  }

  #javaOptions(): string[] {
    const { jars, folder } = this.#settings
    return [
      ...openedPackages.map((name) => `--add-opens=${name}=ALL-UNNAMED`),
      ...['-cp', `${folder}:${jars}/*`]
    ]
  }
}

function configurationOf(settings: CassandraSettings): object {
  const { host, hosts, clientPort, peerPort } = settings
  // One token for each node gives the fewest ranges, and so the fastest repair.
  const token = (2n ** 64n / BigInt(hosts.length)) * BigInt(hosts.indexOf(host)) - 2n ** 63n + 1n
  const seeds = hosts.map((seed) => `${seed}:${peerPort}`).join(',')
  return {
    partitioner: 'org.apache.cassandra.dht.Murmur3Partitioner',
    num_tokens: 1,
    initial_token: String(token),
    seed_provider: [
      { class_name: 'org.apache.cassandra.locator.SimpleSeedProvider', parameters: [{ seeds }] }
    ],
    listen_address: host,
    rpc_address: host,
    storage_port: peerPort,
    native_transport_port: clientPort,
    // With these two, a read of one replica is a read of the node that gets it.
    endpoint_snitch: 'GossipingPropertyFileSnitch',
    dynamic_snitch: false,
    hinted_handoff_enabled: false,
    // The fill would otherwise log two warnings for each batch.
    batch_size_warn_threshold: '50KiB',
    unlogged_batch_across_partitions_warn_threshold: 1000,
    // The default of 128 is much slower on a few cores.
    native_transport_max_threads: 24,
    commitlog_sync: 'batch',
    ...settings.tuning.yaml
  }
}
