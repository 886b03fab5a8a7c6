import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createProgram } from '../../cli/program.ts'
import type { AnnealClient } from '../../client/index.ts'
import { run } from '../cli/fake-terminal.ts'
import { blankTerminal } from '../cli/reference.ts'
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
  type Target
} from './cells.ts'

type Words = (target: Target) => readonly string[] | Promise<readonly string[]>

export function commandEntrance(url: string, client: AnnealClient, folder: string): Entrance {
  const anneal = (words: readonly string[], stdin = '') =>
    run(words, { env: { ANNEAL_NODE: url }, stdin })
  const command =
    (wordsOf: Words, stdin?: string): Attempt =>
    async (target) => {
      const { exitCode, stderr } = await anneal(await wordsOf(target), stdin)
      if (exitCode === 0) return 'done'
      assert.match(stderr, /has the type|no value, so nothing was written/)
      return 'refused'
    }
  const onKey = (name: string, ...rest: string[]) =>
    command(({ bucket, key }) => [name, bucket, key, ...rest], otherJson)
  /** Saves a key that has only a count, under the target's name in another bucket of its type. */
  const saved = async ({ type, key }: Target) => {
    const bucket = `saved-${type}`
    await client.setBucket(bucket, { type, ttl: 60 })
    await (type === 'crdt'
      ? client.patch(bucket, key, countOps)
      : client.put(bucket, key, otherJson))
    return bucket
  }
  const rows: Row[] = [
    {
      call: '`anneal put`',
      cells: exceptDocuments('keeps'),
      attempts: { put: onKey('put', editedJson) }
    },
    {
      call: '`anneal put --context`',
      cells: ['keeps', 'refused', 'refused', 'refused'],
      attempts: {
        put: command(async ({ bucket, key }) => {
          const { context } = await client.get(bucket, key)
          return ['put', bucket, key, editedJson, '--context', context || 'forged']
        })
      }
    },
    {
      call: '`anneal put --if-match`',
      cells: ['keeps', 'refused', 'refused', 'keeps'],
      attempts: { put: onKey('put', editedJson, '--if-match', '*') }
    },
    {
      call: '`anneal put --blind`',
      cells: exceptDocuments('replaces'),
      attempts: { put: onKey('put', '-', '--blind') }
    },
    {
      call: '`anneal put` without a value or `-`',
      cells: everywhere('refused'),
      attempts: { put: onKey('put') }
    },
    {
      call: '`anneal patch`',
      cells: onlyDocuments('keeps'),
      attempts: { patch: onKey('patch', JSON.stringify(countOps)) }
    },
    {
      call: '`anneal increment`',
      cells: only('keeps'),
      seed: 'number',
      attempts: { increment: onKey('increment') }
    },
    { call: '`anneal touch`', cells: only('sets the expiry'), attempts: { touch: onKey('touch') } },
    {
      call: '`anneal delete`',
      cells: everywhere('deletes'),
      attempts: { delete: onKey('delete') }
    },
    {
      call: '`anneal import`, `anneal backup restore`',
      cells: everywhere('replaces'),
      attempts: {
        async import(target) {
          const { stdout } = await anneal(['export', await saved(target), '--prefix', target.key])
          return command(() => ['import', '--into', target.bucket], stdout)(target)
        },
        backup: command(async (target) => {
          const [bucket, backups] = [await saved(target), join(folder, 'backups')]
          assert.equal((await anneal(['backup', 'create', backups])).exitCode, 0)
          return [
            'backup',
            'restore',
            backups,
            '--bucket',
            bucket,
            '--key',
            target.key,
            '--into',
            target.bucket,
            '--allow-torn',
            '--yes'
          ]
        })
      }
    }
  ]
  return {
    name: 'command line',
    rows,
    methods: async () => (await createProgram(blankTerminal)).commands.map((one) => one.name()),
    others:
      'demo, start, config, init, get, ls, watch, buckets, bucket, export, status, doctor, slow, ring, key, hints, node, repair, clone, recover, salvage, compact, quarantine, token, cert, bench, completion, help'
  }
}
