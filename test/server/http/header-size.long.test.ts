import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { answerHeadBytesMax, contextCharactersMax, metaBytesMax } from '../../../core/limits.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import {
  contextOf,
  describe,
  keyPath,
  type Received,
  type Sent,
  send
} from '../../support/http-request.ts'

const longestId = 'i'.repeat(64)
const clients = 5

let cluster: ClusterProcess
let longestHead = 0

before(async () => {
  cluster = await ClusterProcess.start()
})

after(() => cluster?.stop())

/** Like `send`, and records the size of the response headers. */
async function sendNoting(node: number, method: string, path: string, sent: Sent = {}) {
  const answer = await send(cluster.urls[node % 3] ?? '', method, path, sent)
  longestHead = Math.max(longestHead, headBytesOf(answer))
  return answer
}

function headBytesOf({ headers }: Received): number {
  const lines = Object.entries(headers).map(([name, value]) => name.length + value.length + 4)
  return lines.reduce(
    (sum, bytes) => sum + bytes,
    'HTTP/1.1 503 Service Unavailable\r\n\r\n'.length
  )
}

/** The size of these headers with the longest node id and the longest context. */
function headBytesAtMost(answer: Received): number {
  const { 'x-coordinator': id = '', 'causal-context': context = '' } = answer.headers
  const others = answer.headers['x-replicas'] === undefined ? 0 : '999/999'.length - '3/3'.length
  return (
    headBytesOf(answer) +
    longestId.length -
    id.length +
    contextCharactersMax -
    context.length +
    others
  )
}

function metaOf(bytes: number): Record<string, string> {
  const name = 'X-Meta-Long'
  return { [name]: 'm'.repeat(bytes - `${name}: \r\n`.length) }
}

test('the largest response headers fit in 4 KiB', async () => {
  const path = keyPath('heads', 'longest')
  const headers = {
    'Content-Type': `text/${'x'.repeat(251)}`,
    'Request-Id': 'r'.repeat(64),
    ...metaOf(metaBytesMax)
  }
  const put = { headers, body: 'value' }
  const written = await sendNoting(0, 'PUT', `${path}?ttl=1000&return=body`, put)
  assert.equal(written.status, 200, describe(written))
  const { etag = '' } = written.headers
  const asked = { headers: { 'Request-Id': 'r'.repeat(64), Connection: 'close' } }
  for (const answer of [
    written,
    await sendNoting(1, 'GET', path, asked),
    await sendNoting(1, 'HEAD', path, asked),
    await sendNoting(1, 'GET', `${path}?sibling=${etag.replaceAll('"', '')}`, asked)
  ]) {
    assert.equal(answer.headers['x-meta-long']?.length, metaBytesMax - 'X-Meta-Long: \r\n'.length)
    const bytes = headBytesAtMost(answer)
    assert.ok(bytes <= answerHeadBytesMax, `${bytes} bytes: ${JSON.stringify(answer.headers)}`)
  }
})

test('too many X-Meta headers are refused, and nothing is written', async () => {
  const path = keyPath('heads', 'too much')
  const put = { headers: metaOf(metaBytesMax + 1), body: 'value' }
  const problem = expectProblem(await sendNoting(0, 'PUT', path, put), 400, 'bad_parameter')
  assert.equal(problem['parameter'], 'X-Meta')
  assert.equal(problem['metaBytesMax'], metaBytesMax)
  assert.equal((await sendNoting(0, 'GET', path)).status, 404)
})

test('contexts stay small enough for a proxy, however clients use them', async () => {
  const random = new SeededRandom('contexts')
  const path = keyPath('heads', 'cart')
  const own = new Map<number, string>()
  const all: string[] = []
  let refused = 0
  for (let i = 0; i < 600; i++) {
    const client = i % clients
    const node = random.int(3)
    // Mostly reuse the context of the client's last write, like a client that never reads.
    const wish = random.int(20)
    if (wish === 0) own.delete(client)
    else if (wish === 1 && all.length > 0) own.set(client, random.pick(all))
    const context = own.get(client)
    const headers = context === undefined ? {} : { 'Causal-Context': context }
    const answer = await sendNoting(node, 'PUT', path, { headers, body: `${client}/${i}` })
    if (answer.status === 409) {
      refused++
      own.set(client, contextOf(await sendNoting(node, 'GET', path)))
      continue
    }
    assert.equal(answer.status, 204, describe(answer))
    own.set(client, contextOf(answer))
    all.push(contextOf(answer))
  }
  assert.ok(refused < 60, `${refused} writes were refused`)
  const read = await sendNoting(0, 'GET', path)
  const settling = { headers: { 'Causal-Context': contextOf(read) }, body: 'settled' }
  assert.equal((await sendNoting(1, 'PUT', path, settling)).status, 204)
  const settled = await sendNoting(2, 'GET', `${path}?r=all`)
  assert.deepEqual([settled.status, settled.text], [200, 'settled'])
  assert.ok(longestHead < answerHeadBytesMax, `${longestHead} bytes`)
})
