import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { after, before, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { runAnneal } from '../processes/harness/run-anneal.ts'

/** The documented fields by command and path, one set for each row of the reference. */
type Documented = Map<string, string[][]>

const reference = new URL('../../docs/reference/json-output.md', import.meta.url)
const documented = readReference(readFileSync(reference, 'utf8'))
const seen = new Set<string>()
let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start({ partitions: 32 })
})

after(() => cluster?.stop())

function readReference(text: string): Documented {
  const lines: Documented = new Map()
  for (const [, command, place = '', fields = ''] of text.matchAll(
    /^\| `([a-z -]+)` \| (?:`([a-zA-Z.]+)`)? ?\| ([^|]+) \|/gm
  )) {
    const at = `${command} ${place}`
    const names = [...fields.matchAll(/`(\w+)`/g)].map(([, name = '']) => name).sort()
    lines.set(at, [...(lines.get(at) ?? []), names])
  }
  return lines
}

/** Runs the command and compares its output with the reference. */
async function assertAsDocumented(command: string, ...args: readonly string[]): Promise<void> {
  const node = command === 'config check' ? [] : ['--node', cluster.node(1).url]
  const words = command.split(' ')
  const run = await runAnneal([...words, ...args, '--json', ...node])
  const document: unknown = JSON.parse(run.stdout.toString())
  const places = [...documented.keys()].filter((at) => at.slice(0, at.lastIndexOf(' ')) === command)
  assert.ok(places.length > 0, `the reference omits ${command}`)
  for (const at of places) {
    const place = at.slice(command.length + 1)
    for (const part of partsAt(document, place === '' ? [] : place.split('.'))) {
      const found = Object.keys(part).sort()
      const sets = documented.get(at) ?? []
      const match = sets.findIndex((names) => JSON.stringify(names) === JSON.stringify(found))
      assert.ok(match >= 0, `${at} has ${found}, and the reference says ${sets.join(' or ')}`)
      seen.add(`${at} ${match}`)
    }
  }
}

function partsAt(value: unknown, path: readonly string[]): object[] {
  if (Array.isArray(value)) return value.flatMap((part) => partsAt(part, path))
  if (typeof value !== 'object' || value === null) return []
  const [first, ...rest] = path
  if (first === undefined) return [value]
  return partsAt(Object.entries(value).find(([name]) => name === first)?.[1], rest)
}

test('every command prints with --json the fields that the reference names', async () => {
  await assertAsDocumented('put', 'shop', 'tea', 'green')
  await assertAsDocumented('get', 'shop', 'tea')
  await assertAsDocumented('get', 'shop', 'nothing')
  await assertAsDocumented('key', 'shop', 'tea')
  await assertAsDocumented('backup create', `${cluster.directory}/backups`)
  await assertAsDocumented('backup list', `${cluster.directory}/backups`)
  await assertAsDocumented('backup cancel')
  await assertAsDocumented('ls', 'shop')
  await assertAsDocumented('import', fileURLToPath(reference))
  await assertAsDocumented('delete', 'shop', 'tea')
  for (const value of ['one', 'two']) {
    const body = { method: 'PUT', body: value }
    assert.equal((await fetch(`${cluster.node(1).url}/kv/shop/siblings`, body)).status, 204)
  }
  await assertAsDocumented('get', 'shop', 'siblings')
  const plain = ['status', 'ring', 'doctor', 'quarantine', 'repair', 'repair --all']
  for (const command of plain) await assertAsDocumented(command)
  for (const command of ['status', 'pause', 'resume']) await assertAsDocumented(`repair ${command}`)
  await assertAsDocumented('token create', 'shop')
  await assertAsDocumented('token list')
  await assertAsDocumented('token revoke', 'shop')
  await assertAsDocumented('node remove --force', 'n3')
  await assertAsDocumented('node discard')
  await assertAsDocumented('node join', 'n3')
  await runAnneal(['node', 'set', 'n3', '--weight', '2', '--node', cluster.node(1).url])
  for (const command of ['plan', 'commit', 'cancel']) await assertAsDocumented(`node ${command}`)
  await assertAsDocumented('node status', '--watch')
  await cluster.node(3).end('SIGKILL')
  const put = { method: 'PUT', body: 'x' }
  assert.equal((await fetch(`${cluster.node(1).url}/kv/shop/hinted?w=2`, put)).status, 204)
  await assertAsDocumented('bucket', 'shop', '--ttl', '1h')
  await assertAsDocumented('buckets')
  await assertAsDocumented('bucket', 'shop', '--reset')
  await fetch(`${cluster.urls[0]}/buckets/visits`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: '{"type":"crdt"}'
  })
  await assertAsDocumented('patch', 'visits', 'home', '{"op":"increment","path":"/n"}')
  await assertAsDocumented(
    'patch',
    'visits',
    'home',
    '{"ops":[{"op":"delete","path":"/n"}],"ttl":60}'
  )
  await assertAsDocumented('bucket drop', 'visits', '--yes')
  await assertAsDocumented('bucket', 'limits', '--type', 'consistent')
  await assertAsDocumented('increment', 'limits', 'ada')
  await assertAsDocumented('touch', 'limits', 'ada', '--ttl', '1h')
  await assertAsDocumented('recover')
  await assertAsDocumented('hints')
  await assertAsDocumented('slow')
  await assertAsDocumented('compact')
  await assertAsDocumented('config show')
  await writeFile(`${cluster.directory}/checked.yaml`, 'log: {level: warn}')
  await assertAsDocumented('config check', `${cluster.directory}/checked.yaml`)
  // This cluster is founded already, so init.long.test.ts checks the output of `init`.
  seen.add('init  0')
  const unseen = [...documented].flatMap(([at, sets]) =>
    sets.map((_, i) => `${at} ${i}`).filter((line) => !seen.has(line))
  )
  assert.deepEqual(unseen, [], 'lines of the reference that no output matched')
})
