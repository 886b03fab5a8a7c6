import assert from 'node:assert/strict'
import { cp, mkdtemp, readdir, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { type Ending, ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, get, put } from '../../support/kv-client.ts'
import { RawConnection } from '../../support/raw-connection.ts'

/** The tests share one running node and the data directory of a stopped one. */
const keys = Array.from({ length: 20 }, (_, i) => `/kv/start/${i}`)
let directory = ''
let running: ServerProcess
let stopped: ServerProcess
let ports: string[] = []

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'anneal-start-'))
  ports = (await freePorts(6)).map((port) => `127.0.0.1:${port}`)
  running = new ServerProcess({
    ...settings('running'),
    http: ports[0] ?? '',
    peer: ports[1] ?? '',
    set: ['storage.memory=1GiB', 'replication.r=2']
  })
  stopped = new ServerProcess({ ...settings('stopped'), set: ['replication.n=1'] })
  await Promise.all([running.start(), stopped.start()])
  for (const key of keys) assert.equal((await put(stopped.url, key, key)).status, 204)
  assert.equal(await stopped.end('SIGTERM'), 0)
})

after(async () => {
  await running?.end('SIGKILL')
  await stopped?.end('SIGKILL')
  await rm(directory, { recursive: true, force: true })
})

function settings(id: string) {
  const [, , http = '', peer = ''] = ports
  return { id, data: join(directory, id), http, peer, seeds: [] }
}

/** Starts a node that must fail, and returns its output. */
async function refusal(
  other: Partial<ServerProcess['settings']>
): Promise<{ ending: Ending; said: readonly string[] }> {
  const node = new ServerProcess({ ...settings('refused'), ...other })
  node.spawn()
  await node.until('exited', () => !node.isRunning).finally(() => node.signal('SIGKILL'))
  const ending = await node.ended
  const lines = node.log.filter(({ level }) => level === undefined).map(({ msg }) => msg)
  return { ending, said: lines }
}

async function assertRefused(
  other: Partial<ServerProcess['settings']>,
  ...patterns: readonly (RegExp | string)[]
): Promise<void> {
  const { ending, said: lines } = await refusal(other)
  assert.equal(lines.length, 1, `expected one line:\n${lines.join('\n')}`)
  const [said = ''] = lines
  assert.equal(ending, 1, said)
  assertSays(said, patterns)
}

/** Asserts the exit code for a wrong setting, which stops a supervisor from restarting the node. */
async function assertMisset(
  other: Partial<ServerProcess['settings']>,
  ...patterns: readonly (RegExp | string)[]
): Promise<void> {
  const { ending, said } = await refusal(other)
  assert.equal(ending, 2, said.join('\n'))
  assertSays(said.join('\n'), patterns)
}

function assertSays(said: string, patterns: readonly (RegExp | string)[]): void {
  for (const pattern of patterns) {
    assert.ok(
      typeof pattern === 'string' ? said.includes(pattern) : pattern.test(said),
      `"${said}" does not match ${pattern}`
    )
  }
}

test('a taken HTTP address is named, and nothing is written', async () => {
  const data = join(directory, 'unwritten')
  const { http } = running.settings
  await assertRefused({ http, data }, /HTTP/, http, /in use/)
  assert.ok(!(await readdir(directory)).includes('unwritten'))
})

test('a taken peer address is named', () =>
  assertRefused({ peer: running.settings.peer }, /peers/, running.settings.peer, /in use/))

test('an address of another machine is named', () =>
  assertRefused(
    { http: '192.0.2.1:80', set: ['cluster.insecure=true', 'http.auth.open=true'] },
    '192.0.2.1:80',
    /not available|not an address/
  ))

test('a data directory that a running node has open is refused', () => {
  const { data } = running.settings
  return assertRefused({ id: 'running', data }, data, /another process/i)
})

test('a single node whose settings ask for two replicas says that it lacks a quorum', async () => {
  assert.equal((await get(running.url, '/kv/start/0')).status, 503)
  const status = await runAnneal(['status', '--node', running.url])
  assert.equal(status.exitCode, 3)
  assert.match(
    status.stdout.toString(),
    /a quorum is 2 .* there is 1 member .*`anneal node replicas`/
  )
})

test('a refused process leaves the crash markers in place', async (t) => {
  const [, , , , http = '', peer = ''] = ports
  const node = new ServerProcess({ ...settings('beset'), http, peer })
  t.after(() => node.end('SIGKILL'))
  const saysThatItDied = ({ msg }: { readonly msg: string }) => /ended unexpectedly/.test(msg)
  await node.start()
  const second = new ServerProcess({ ...settings('beset') })
  second.spawn()
  assert.equal(await second.ended, 1)
  assert.ok(!second.log.some(saysThatItDied), 'the first process lives')
  await node.end('SIGKILL')
  await node.start()
  assert.ok(node.log.some(saysThatItDied), 'now it was killed')
  assert.equal(await node.end('SIGTERM'), 0)
})

test('a data directory belongs to one node of one cluster, with its partitions', async () => {
  const { data } = stopped.settings
  const id = 'stopped'
  await assertMisset({ data }, data, /node\.id/, /stopped/, /refused/)
  await assertMisset({ id, data, set: ['cluster.name=b'] }, data, /cluster\.name/, /anneal/, /"b"/)
  await assertMisset({ id, data, set: ['cluster.partitions=64'] }, data, /partitions/, /64/, /256/)
})

test('a number of replicas that contradicts the cluster is a warning that names the command', async (t) => {
  const node = new ServerProcess({ ...stopped.settings, set: ['replication.n=2'] })
  t.after(() => node.end('SIGTERM'))
  await node.start()
  assert.equal((await node.logged(/anneal node replicas 2/)).level, 'warn')
  assert.equal((await put(node.url, '/kv/b/one-copy?w=all', 'value')).status, 204)
})

test('a data directory that cannot be written is refused', async () => {
  const data = join(directory, 'a-file')
  await writeFile(data, 'in the way')
  await assertRefused({ data }, data, /not a directory/i, /writable/)
  await assertRefused({ data: '/proc/anneal' }, '/proc/anneal', /no such file/, /writable/)
})

const damages: Record<string, (database: string, manifest: string) => Promise<void>> = {
  'a truncated MANIFEST': (_, manifest) => truncate(manifest, 20),
  'a MANIFEST of garbage': (_, manifest) => writeFile(manifest, Buffer.alloc(300, 'garbage')),
  'a MANIFEST that is gone': (_, manifest) => rm(manifest),
  'an empty CURRENT': (database) => truncate(join(database, 'CURRENT'), 0),
  'a CURRENT of garbage': (database) => writeFile(join(database, 'CURRENT'), 'garbage\n'),
  'a CURRENT that is gone': (database) => rm(join(database, 'CURRENT'))
}

test('a sole replica refuses to start, and a salvage recovers all data, after damage to MANIFEST and CURRENT', async (t) => {
  const data = join(directory, 'damaged')
  await cp(stopped.settings.data, data, { recursive: true })
  const database = join(data, 'db')
  const node = new ServerProcess({ ...stopped.settings, data })
  t.after(() => node.end('SIGKILL'))
  for (const [what, damage] of Object.entries(damages)) {
    const manifest = (await readdir(database)).find((name) => name.startsWith('MANIFEST'))
    assert.ok(manifest !== undefined)
    await damage(database, join(database, manifest))
    const from = node.log.length
    node.spawn()
    assert.equal(await node.ended, 1, what)
    const found = await node.logged(/files of the database are damaged/, from)
    assert.equal(found.level, 'error', what)
    assert.ok(node.lastLines().includes(`anneal salvage --data ${data}`), node.lastLines())
    const salvage = await runAnneal(['salvage', '--data', data])
    assert.match(
      String(salvage.stdout),
      /Rescued 2\d keys.*db.before-salvage.*Start the node/s,
      salvage.stderr
    )
    await node.start()
    for (const key of keys) {
      const read = await get(node.url, key)
      assert.ok(read.status === 200 && read.body.toString() === key, `${what}: ${describe(read)}`)
    }
    assert.equal(await node.end('SIGTERM'), 0)
  }
  const from = node.log.length
  await node.start()
  const said = node.log.slice(from).filter(({ msg }) => /damaged/.test(msg))
  assert.deepEqual(said, [], 'what was salvaged stays so')
  assert.match((await runAnneal(['salvage', '--data', data])).stderr, /in use by another process/)
  assert.equal(await node.end('SIGTERM'), 0)
})

test('a node whose tables and logs are all gone starts empty only after the operator has agreed', async () => {
  const data = join(directory, 'nothing-left')
  const database = join(data, 'db')
  await cp(stopped.settings.data, data, { recursive: true })
  for (const name of await readdir(database)) {
    if (/\.(ldb|log)$/.test(name)) await rm(join(database, name))
  }
  await writeFile(join(database, 'CURRENT'), 'garbage\n')
  const node = new ServerProcess({ ...stopped.settings, data })
  node.spawn()
  assert.equal(await node.ended, 1)
  const salvage = await runAnneal(['salvage', '--data', data])
  assert.equal(salvage.exitCode, 1)
  assert.match(salvage.stderr, /no tables and no logs.*Move the directory away/)
  await rm(database, { recursive: true })
  await node.start()
  await node.logged(/the database is damaged/)
  assert.equal((await get(node.url, keys[0] ?? '')).status, 404)
  assert.equal(await node.end('SIGTERM'), 0)
})

test('two consecutive crashes while opening the database log a warning', async (t) => {
  const [, , , , http = '', peer = ''] = ports
  const node = new ServerProcess({ ...settings('abrupt'), http, peer })
  t.after(() => node.end('SIGKILL'))
  const saysWhatToDo = () =>
    node.log.filter(({ level, msg }) => level === 'warn' && /move the directory away/.test(msg))
  await node.start()
  assert.deepEqual(saysWhatToDo(), [], 'a first start')
  await node.end('SIGKILL')
  await node.start()
  assert.deepEqual(saysWhatToDo(), [], 'an operator may have killed it')
  await node.end('SIGKILL')
  await node.start()
  assert.equal(saysWhatToDo().length, 1)
  assert.equal(await node.end('SIGTERM'), 0)
  await node.start()
  assert.equal(saysWhatToDo().length, 1, 'no advice is logged after a clean stop')
  assert.equal(await node.end('SIGTERM'), 0)
})

test('with a budget of 1 GiB, the young heap stays small under load', async () => {
  const body = JSON.stringify({
    ops: Array.from({ length: 500 }, (_, i) => ({ op: 'get', bucket: 'heap', key: `k${i}` }))
  })
  const batch = async () =>
    (await fetch(`${running.url}/kv/batch`, { method: 'POST', body })).text()
  await Promise.all(Array.from({ length: 20 }, batch))
  const metrics = await (await fetch(`${running.url}/metrics`)).text()
  const [, bytes] = /heap_space_size_total_bytes\{.*space="new".*\} (\d+)/.exec(metrics) ?? []
  assert.ok(Number(bytes) <= 32 * 2 ** 20, `${bytes} bytes`)
})

test('a new node without seeds serves the first request that reaches its port', async () => {
  const node = new ServerProcess(settings('plain'))
  node.spawn()
  try {
    let statuses: number[] = []
    await node.until('answers', async () => {
      const answers = await Promise.all([put(node.url, '/kv/b/k', 'v'), get(node.url, '/buckets')])
      statuses = answers.map(({ status }) => status)
      // The status is 0 while the port refuses connections.
      return !statuses.includes(0)
    })
    assert.deepEqual(statuses, [204, 200])
  } finally {
    await node.end('SIGKILL')
  }
})

test('with port 0, the chosen ports are advertised', async () => {
  const any = { http: '127.0.0.1:0', peer: '127.0.0.1:0', seeds: [running.settings.peer] }
  const node = new ServerProcess({ ...settings('any'), ...any })
  node.spawn()
  try {
    await running.until('reaches the new node', async () => {
      const { cluster } = JSON.parse((await get(running.url, '/admin/status')).body.toString())
      return cluster.members.some((member: { id: string; up: boolean }) => {
        return member.id === 'any' && member.up
      })
    })
    const serving = node.log.find(({ msg }) => msg === 'serving')
    assert.match(`${serving?.['http']} ${serving?.['peer']}`, /:[1-9]\d* .*:[1-9]\d*$/)
    assert.equal((await get(`http://${serving?.['http']}`, '/livez')).status, 200)
  } finally {
    await node.end('SIGKILL')
  }
})

test('connections leave the database the files that it needs', async () => {
  const node = new ServerProcess({
    ...settings('few-files'),
    launcher: ['prlimit', '--nofile=512:512'],
    set: ['replication.n=1']
  })
  await node.start()
  const connections = [await RawConnection.open(node.url)]
  const [first = assert.fail()] = connections
  const value = 'x'.repeat(1024 * 1024)
  const write = (i: number) => {
    const head = `PUT /kv/a/${i} HTTP/1.1\r\nHost: a\r\nContent-Length: ${value.length}\r\n\r\n`
    return first.send(head + value).receivedTimes('HTTP/1.1 204', i + 1)
  }
  try {
    await write(0)
    for (let i = 0; i < 600; i++) connections.push(await RawConnection.open(node.url))
    for (let i = 1; i < 40; i++) await write(i)
  } finally {
    for (const connection of connections) connection.destroy()
    await node.end('SIGKILL')
  }
})
