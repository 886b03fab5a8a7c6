import assert from 'node:assert/strict'
import type { AnnealClient } from '../../client/index.ts'
import { send } from '../support/http-request.ts'
import { resolvedDocument } from '../support/openapi-document.ts'
import {
  type Attempt,
  countOps,
  type Entrance,
  editedJson,
  everywhere,
  exceptDocuments,
  only,
  onlyDocuments,
  otherJson,
  type Row,
  seededType,
  type Target
} from './cells.ts'

/** What a read of the key has returned. */
interface Basis {
  readonly etag: string
  readonly context: string
}

type Request = { method: string; path?: string; headers?: Record<string, string>; body?: string }
interface Operations {
  readonly properties: { readonly ops: { readonly items: OperationSchema } }
}
type OperationSchema = { readonly properties: { readonly op: { readonly enum: string[] } } }

const kv = '/kv/{bucket}/{key}'
const patch = JSON.stringify({ ops: countOps })
const [edited, other] = [btoa(editedJson), btoa(otherJson)]

/** The calls on one key, the operations of a batch, and those of an atomic write. */
export function httpEntrance(url: string, client: AnnealClient): Entrance {
  return {
    name: 'HTTP',
    rows: [...putRows(url, client), ...otherRows(url, client)],
    methods: () => methodsOf(url),
    others: 'batch get, POST /kv/batch, POST /atomic/{bucket}'
  }
}

function attemptsOf(url: string, client: AnnealClient) {
  const sendFor = async (target: Target, path: string, of: (basis: Basis) => Request) => {
    const read = await client.get(target.bucket, target.key)
    assert.equal(read.kind, 'value')
    const { path: rest = '', ...request } = of(read)
    const response = await fetch(url + path + rest, request)
    return { status: response.status, text: await response.text() }
  }
  const outcomeOf = (status: number) => {
    assert.ok(status < 300 || [400, 409].includes(status), `the status is ${status}`)
    return status < 300 ? 'done' : 'refused'
  }
  const opsOf = (op: object) => ({ method: 'POST', body: JSON.stringify({ ops: [op] }) })
  const call =
    (of: (basis: Basis) => Request): Attempt =>
    async (target) =>
      outcomeOf((await sendFor(target, `/kv/${target.bucket}/${target.key}`, of)).status)
  const batch =
    (of: (basis: Basis, target: Target) => object): Attempt =>
    async (target) => {
      const { bucket, key } = target
      const { text } = await sendFor(target, '/kv/batch', (basis) =>
        opsOf({ bucket, key, ...of(basis, target) })
      )
      return outcomeOf(JSON.parse(text).results[0].status)
    }
  const atomic =
    (of: (basis: Basis) => object): Attempt =>
    async (target) => {
      const { bucket, key } = target
      return outcomeOf(
        (await sendFor(target, `/atomic/${bucket}`, (basis) => opsOf({ key, ...of(basis) }))).status
      )
    }
  return { call, batch, atomic }
}

function putRows(url: string, client: AnnealClient): Row[] {
  const { call, batch, atomic } = attemptsOf(url, client)
  const put = { method: 'PUT', body: otherJson }
  const edit = { op: 'put', value: edited, contentType: seededType, keepTtl: true }
  return [
    {
      call: '`PUT`, or `put` in a batch',
      cells: exceptDocuments('replaces'),
      attempts: {
        [`PUT ${kv}`]: call(({ context }) => ({ ...put, headers: { 'causal-context': context } })),
        'batch put': batch(({ context }) => ({ op: 'put', value: other, context }))
      }
    },
    {
      call: 'the same with `If-Match`',
      cells: ['replaces', 'refused', 'refused', 'replaces'],
      attempts: {
        [`PUT ${kv}`]: call(({ etag }) => ({ ...put, headers: { 'if-match': etag } })),
        'batch put': batch(({ etag }) => ({ op: 'put', value: other, ifMatch: etag }))
      }
    },
    {
      call: 'the same with `keepTtl`, `keepMeta` and the content type',
      cells: exceptDocuments('keeps'),
      attempts: {
        [`PUT ${kv}`]: call(({ context, etag }) => ({
          method: 'PUT',
          path: '?keepTtl=true&keepMeta=true',
          headers: {
            'content-type': seededType,
            ...(context ? { 'causal-context': context } : { 'if-match': etag })
          },
          body: editedJson
        })),
        'batch put': batch(({ context, etag }) => ({
          ...edit,
          keepMeta: true,
          ...(context ? { context } : { ifMatch: etag })
        }))
      }
    },
    {
      call: '`set` in a batch',
      cells: exceptDocuments('replaces'),
      attempts: { 'batch set': batch(() => ({ op: 'set', siblings: [{ value: other }] })) }
    },
    {
      call: '`put` in an atomic write',
      cells: only('replaces, but keeps the metadata'),
      attempts: { 'atomic put': atomic(() => ({ op: 'put', value: other })) }
    },
    {
      call: 'the same with `keepTtl` and the content type',
      cells: only('keeps'),
      attempts: { 'atomic put': atomic(({ etag }) => ({ ...edit, ifMatch: etag })) }
    }
  ]
}

function otherRows(url: string, client: AnnealClient): Row[] {
  const { call, batch, atomic } = attemptsOf(url, client)
  return [
    {
      call: '`PATCH`, or `patch` in a batch',
      cells: onlyDocuments('keeps'),
      attempts: {
        [`PATCH ${kv}`]: call(() => ({
          method: 'PATCH',
          path: '?ttl=60&keepTtl=true',
          body: patch
        })),
        'batch patch': batch(() => ({ op: 'patch', ops: countOps }))
      }
    },
    {
      call: 'the same with `If-Match`',
      cells: everywhere('refused'),
      attempts: {
        [`PATCH ${kv}`]: call(({ etag }) => ({
          method: 'PATCH',
          headers: { 'if-match': etag },
          body: patch
        })),
        'batch patch': batch(({ etag }) => ({ op: 'patch', ops: countOps, ifMatch: etag }))
      }
    },
    {
      call: '`increment`, also in a batch',
      cells: only('keeps'),
      seed: 'number',
      attempts: {
        [`POST ${kv}/increment`]: call(() => ({ method: 'POST', path: '/increment?ttl=60' })),
        'batch increment': batch(() => ({ op: 'increment', ttl: 60 }))
      }
    },
    {
      call: '`touch`, also in a batch',
      cells: only('sets the expiry'),
      attempts: {
        [`POST ${kv}/touch`]: call(() => ({ method: 'POST', path: '/touch' })),
        'batch touch': batch(() => ({ op: 'touch' }))
      }
    },
    {
      call: '`DELETE`, or `delete` in a batch',
      cells: everywhere('deletes'),
      attempts: {
        [`DELETE ${kv}`]: call(() => ({ method: 'DELETE' })),
        'batch delete': batch(({ context }) => ({ op: 'delete', context }))
      }
    },
    {
      call: '`delete` in an atomic write',
      cells: only('deletes'),
      attempts: { 'atomic delete': atomic(() => ({ op: 'delete' })) }
    }
  ]
}

async function methodsOf(url: string): Promise<string[]> {
  type Call = { tags: string[]; requestBody: { content: Record<string, { schema: Operations }> } }
  const { paths } = resolvedDocument<{ paths: Record<string, Record<string, Call>> }>(
    await send(url, 'GET', '/openapi.json')
  )
  const calls = Object.entries(paths).flatMap(([path, byMethod]) =>
    Object.entries(byMethod)
      .filter(([method, { tags }]) => !['get', 'head'].includes(method) && tags.includes('data'))
      .map(([method]) => `${method.toUpperCase()} ${path}`)
  )
  const operations = Object.entries({ batch: '/kv/batch', atomic: '/atomic/{bucket}' }).flatMap(
    ([name, path]) => {
      const schema = paths[path]?.['post']?.requestBody.content['application/json']?.schema
      return schema?.properties.ops.items.properties.op.enum.map((op) => `${name} ${op}`) ?? []
    }
  )
  return [...calls, ...operations]
}
