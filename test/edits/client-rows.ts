/** The rows of both clients. `python/edits.py` has the attempt in Python for each name after `py:`. */

import { AtomicWrite, Transaction } from '../../client/atomic.ts'
import { ConsistentBucket, CrdtBucket, LwwBucket, SiblingsBucket } from '../../client/buckets.ts'
import { AnnealClient, type deleteKey, hasCode, type StandardSchema } from '../../client/index.ts'
import {
  type Attempt,
  type Cell,
  countOps,
  type Entrance,
  editedJson,
  everywhere,
  exceptDocuments,
  only,
  onlyDocuments,
  otherJson,
  type Row,
  type Target
} from './cells.ts'
import type { PythonEdits } from './python-edits.ts'

type Counted = { count: number }
type Handle = ConsistentBucket<Counted> & Pick<CrdtBucket<Counted>, 'patch'>
type Call<Subject> = (subject: Subject, target: Target) => Promise<unknown>

const none = 'no such method'
const refusals = ['wrong_type', 'invalid_value', 'bad_parameter', 'bad_body', 'lock_held'] as const
const changed = { count: 2 }
/** Like a plain object of Zod, it strips the fields that it does not know. */
const schema: StandardSchema<Counted> = {
  '~standard': { validate: (json) => ({ value: { count: Object(json).count } }) }
}
const onlyConsistent = (cell: Cell): Row['cells'] => [none, none, none, cell]

export function clientsEntrance(client: AnnealClient, python: PythonEdits): Entrance {
  return {
    name: 'clients',
    rows: byteRows(client, python),
    methods: async () => [...namesOf('client', AnnealClient), ...(await python.methods('client'))],
    others: [
      ...'nodes get getRange head list keys items details watch mirror waitForChange buckets bucket bucketSize setBucket dropBucket consistentBucket lwwBucket crdtBucket siblingsBucket'
        .split(' ')
        .map((name) => `client.${name}`),
      ...operatorMethods.split(' ').map((name) => `client.${name}`),
      ...'close get get_range head wait_for_change page keys items details watch mirror buckets get_bucket set_bucket drop_bucket nodes'
        .split(' ')
        .map((name) => `py:client.${name}`)
    ].join(', ')
  }
}

const operatorMethods =
  'identify status metrics whoami createToken tokens revokeToken ring init membership stageChange discardChange planChange commitChange cancelChange startBackupJob backupJob backupJobs cancelBackupJob listBackups startRepair repairRun cancelRepair repair switchRepair hints slowRequests planRecovery recover config compact compaction quarantine restoreQuarantined dropQuarantined key trees'

export function handlesEntrance(client: AnnealClient, python: PythonEdits): Entrance {
  const handles = [ConsistentBucket, CrdtBucket, LwwBucket, SiblingsBucket]
  const internal =
    'entryOf write oneValueOf retyped plainEntryOf change updateWith store remove withTtl withQuorums'
  return {
    name: 'handles',
    rows: [
      ...handleRows(client, python),
      ...atomicRows(client, python),
      ...refusedRows(client, python)
    ],
    methods: async () => [
      ...handles.flatMap((handle) => namesOf('handle', handle)),
      ...namesOf('atomic', AtomicWrite),
      ...namesOf('tx', Transaction),
      ...(await python.methods('handle'))
    ],
    others: [
      ...`ready get getMany list page watch mirror ${internal}`
        .split(' ')
        .map((name) => `handle.${name}`),
      ...'ready get get_many entries page watch mirror'
        .split(' ')
        .map((name) => `py:handle.${name}`),
      'atomic.check, tx.get, tx.getMany, py:atomic.check, py:atomic.check_missing, py:tx.get, py:tx.get_many'
    ].join(', ')
  }
}

function namesOf(prefix: string, { prototype }: { prototype: object }): string[] {
  const names: string[] = []
  for (let at = prototype; at !== Object.prototype; at = Object.getPrototypeOf(at))
    names.push(...Object.getOwnPropertyNames(at).filter((name) => name !== 'constructor'))
  return names.map((name) => `${prefix}.${name}`)
}

/** A call that resolves with false has declined to write. */
async function outcomeOf(call: Promise<unknown>): Promise<'done' | 'refused'> {
  try {
    return (await call) === false ? 'refused' : 'done'
  } catch (thrown) {
    if (hasCode(thrown, ...refusals)) return 'refused'
    throw thrown
  }
}

function byteRows(client: AnnealClient, python: PythonEdits): Row[] {
  const both = (name: string, inPython: string, call: Call<AnnealClient>) => ({
    [name]: (target: Target) => outcomeOf(call(client, target)),
    ...python.attempt(inPython)
  })
  const contextOf = async ({ bucket, key }: Target) => (await client.get(bucket, key)).context
  return [
    {
      call: '`put`, also in `batch`',
      cells: exceptDocuments('replaces'),
      attempts: {
        ...both('client.put', 'client.put', async (c, at) =>
          c.put(at.bucket, at.key, otherJson, { context: await contextOf(at) })
        ),
        ...both('client.batch', 'client.batch', async (c, at) => {
          const put = {
            bucket: at.bucket,
            key: at.key,
            value: otherJson,
            context: await contextOf(at)
          }
          return (await c.batch([{ op: 'put', ...put }]))[0]?.code !== 'wrong_type'
        })
      }
    },
    {
      call: '`update`',
      cells: ['keeps', 'refused', 'refused', 'keeps'],
      attempts: both('client.update', 'client.update', (c, { bucket, key }) =>
        c.update(bucket, key, () => editedJson)
      )
    },
    {
      call: '`patch`',
      cells: onlyDocuments('keeps'),
      attempts: both('client.patch', 'client.patch', (c, { bucket, key }) =>
        c.patch(bucket, key, countOps)
      )
    },
    {
      call: '`increment`',
      cells: only('keeps'),
      seed: 'number',
      attempts: both('client.increment', 'client.increment', (c, { bucket, key }) =>
        c.increment(bucket, key)
      )
    },
    {
      call: '`touch`',
      cells: only('sets the expiry'),
      attempts: both('client.touch', 'client.touch', (c, { bucket, key }) => c.touch(bucket, key))
    },
    {
      call: '`delete`, `deletePrefix`',
      cells: everywhere('deletes'),
      attempts: {
        ...both('client.delete', 'client.delete', (c, { bucket, key }) => c.delete(bucket, key)),
        ...both('client.deletePrefix', 'client.delete_prefix', (c, { bucket, key }) =>
          c.deletePrefix(bucket, key)
        )
      }
    },
    {
      call: '`lock`, and `create` of Python',
      cells: everywhere('refused'),
      attempts: {
        ...both('client.lock', 'client.lock', (c, { bucket, key }) =>
          c.lock(bucket, key, { ttlSeconds: 60 })
        ),
        ...python.attempt('client.create')
      }
    }
  ]
}

/** Returns an attempt on a handle that has a time to live, and by default the stripping schema. The name begins with its method. */
function onHandle(
  client: AnnealClient,
  name: string,
  call: Call<Handle>,
  options: object = { schema }
): Record<string, Attempt> {
  const attempt: Attempt = async (target) => {
    const resolve = (values: readonly Counted[]) => values.at(-1) ?? changed
    const all = { ...options, ttlSeconds: 600, ...(target.type === 'siblings' && { resolve }) }
    const handle: Handle = Reflect.apply(client[`${target.type}Bucket`], client, [
      target.bucket,
      all
    ])
    const [, method = ''] = /^handle\.(\w+)/.exec(name) ?? []
    return method in handle ? outcomeOf(call(handle, target)) : none
  }
  return { [name]: attempt }
}

function handleRows(client: AnnealClient, python: PythonEdits): Row[] {
  const both = (name: string, call: Call<Handle>, inPython = name) => ({
    ...onHandle(client, name, call),
    ...python.attempt(inPython)
  })
  const putBasedOn =
    (copy: <Entry>(entry: Entry) => Entry): Call<Handle> =>
    async (handle, { key, type }) => {
      const entry = copy(await handle.get(key))
      const basis: object =
        type === 'siblings' ? { replacing: entry } : { ifMatch: entry?.etag ?? '*' }
      return handle.put(key, changed, basis)
    }
  return [
    {
      call: '`put`',
      cells: ['sets the expiry', 'replaces', none, 'replaces'],
      attempts: both('handle.put', (handle, { key }) => handle.put(key, changed))
    },
    {
      call: '`put` with `replacing` or `ifMatch`',
      cells: ['keeps', 'refused', none, 'keeps'],
      attempts: {
        ...both(
          'handle.put',
          putBasedOn((entry) => entry),
          'handle.put (after a get)'
        ),
        ...both('handle.put (after a get, copied)', putBasedOn(structuredClone))
      }
    },
    {
      call: '`update`',
      cells: ['keeps', none, none, 'keeps'],
      attempts: both('handle.update', (handle, { key }) => handle.update(key, () => changed))
    },
    {
      call: '`patch`',
      cells: [none, none, 'keeps', none],
      attempts: both('handle.patch', (handle, { key }) => handle.patch(key, countOps))
    },
    {
      call: '`increment`',
      cells: onlyConsistent('keeps'),
      seed: 'number',
      attempts: both('handle.increment', (handle, { key }) =>
        Reflect.apply(handle.increment, handle, [key])
      )
    },
    {
      call: '`touch`',
      cells: onlyConsistent('sets the expiry'),
      attempts: both('handle.touch', (handle, { key }) => handle.touch(key))
    },
    {
      call: '`delete`, `deletePrefix`',
      cells: everywhere('deletes'),
      attempts: {
        ...both('handle.delete', (handle, { key }) => handle.delete(key)),
        ...both(
          'handle.deletePrefix',
          (handle, { key }) => handle.deletePrefix(key),
          'handle.delete_prefix'
        )
      }
    }
  ]
}

function atomicRows(client: AnnealClient, python: PythonEdits): Row[] {
  const both = (name: string, call: Call<Handle>) => ({
    ...onHandle(client, name, call),
    ...python.attempt(name)
  })
  return [
    {
      call: '`put` of a key that a transaction has read, or that `atomic()` checks',
      cells: onlyConsistent('keeps'),
      attempts: {
        ...both('handle.transaction, tx.put (after a get)', (handle, { key }) =>
          handle.transaction(async (tx) => {
            await tx.get(key)
            tx.put(key, changed)
          })
        ),
        ...both('handle.atomic, atomic.put, atomic.commit (after a get)', async (handle, { key }) =>
          handle
            .atomic()
            .check(key, await handle.get(key))
            .put(key, changed)
            .commit()
        )
      }
    },
    {
      call: 'any other `put` of a transaction or of `atomic()`',
      cells: onlyConsistent('replaces, but keeps the metadata'),
      attempts: {
        ...both('handle.transaction, tx.put', (handle, { key }) =>
          handle.transaction((tx) => tx.put(key, changed))
        ),
        ...both('handle.atomic, atomic.put', (handle, { key }) =>
          handle.atomic().put(key, changed).commit()
        )
      }
    },
    {
      call: '`delete` of a transaction or of `atomic()`',
      cells: onlyConsistent('deletes'),
      attempts: {
        ...both('handle.transaction, tx.delete', (handle, { key }) =>
          handle.transaction((tx) => tx.delete(key))
        ),
        ...both('handle.atomic, atomic.delete', (handle, { key }) =>
          handle.atomic().delete(key).commit()
        )
      }
    }
  ]
}

function refusedRows(client: AnnealClient, python: PythonEdits): Row[] {
  const both = (name: string, call: Call<Handle>) => ({
    ...onHandle(client, name, call),
    ...python.attempt(name)
  })
  const count: Call<Handle> = (handle, { key }) =>
    handle.update(key, (old) => ({ ...old, ...changed }))
  return [
    {
      call: '`create`, `lock`',
      cells: onlyConsistent('refused'),
      attempts: {
        ...both('handle.create', (handle, { key }) => handle.create(key, changed)),
        ...both('handle.lock', (handle, { key }) => handle.lock(key, { ttlSeconds: 60 }))
      }
    },
    {
      call: '`update` whose function returns nothing',
      cells: ['refused', none, none, 'refused'],
      attempts: {
        ...onHandle(
          client,
          'handle.update',
          (handle, { key }) => handle.update(key, (() => {}) as () => typeof deleteKey),
          {}
        ),
        ...python.attempt('handle.update (without a return)')
      }
    },
    {
      call: '`update` of a value with an integer beyond 2⁵³, in TypeScript without a schema',
      cells: ['refused', none, none, 'refused'],
      seed: 'large',
      attempts: onHandle(client, 'handle.update', count, {})
    },
    {
      call: 'the same in Python, or with a schema that strips the integer',
      cells: ['keeps', none, none, 'keeps'],
      seed: 'large',
      attempts: both('handle.update', count)
    }
  ]
}
