import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealClientError } from '../../client/client-error.ts'
import { deletePrefix } from '../../client/delete-prefix.ts'
import type { BatchOperation, BatchResult, ListOptions, ListResult } from '../../client/types.ts'

const details = (keys: string[], cursor: string | null) =>
  ({
    keys,
    cursor,
    details: keys.map((key) => ({ key, context: 'seen' }))
  }) as unknown as ListResult

const clientWith = (list: (options: ListOptions) => ListResult) => ({
  nodes: ['http://n1'],
  list: async (_: string, options: ListOptions) => list(options),
  batch: async (operations: readonly BatchOperation[]) =>
    operations.map(() => ({ status: 204 }) as BatchResult)
})

test('a spared key is counted although new keys fill the page before it', async () => {
  const client = clientWith(({ details: isFirst, cursor }) => {
    if (isFirst) return details(['a/1', 'a/9'], null)
    return cursor === undefined ? details(['a/2', 'a/3'], 'next') : details(['a/9'], null)
  })
  assert.deepEqual(await deletePrefix(client, 'files', 'a/', {}), { deleted: 1, spared: 1 })
})

test('the count of spared keys follows the order of bytes, and ends with its page', async () => {
  // U+FFFD comes before the byte FE in a listing, but after its surrogate in a comparison of strings.
  const pages: Record<string, ListResult> = {
    first: details(['a/\ufffd'], 'second'),
    second: details(['a/\udcfe', 'a/\udcff'], 'beyond')
  }
  const client = clientWith(({ details: isFirst, cursor = 'first' }) =>
    isFirst ? details(['a/1', 'a/\udcfe'], null) : (pages[cursor] ?? assert.fail(cursor))
  )
  assert.deepEqual(await deletePrefix(client, 'files', 'a/', {}), { deleted: 1, spared: 1 })
})

test('an error says whether keys may have been deleted before it', async () => {
  const refuse = () => {
    throw AnnealClientError.unexplained('http://n1', 403)
  }
  await assert.rejects(deletePrefix(clientWith(refuse), 'files', 'a/', {}), { mayBeApplied: false })
  const later = clientWith((options) => (options.details ? details(['a/1'], null) : refuse()))
  await assert.rejects(deletePrefix(later, 'files', 'a/', {}), { mayBeApplied: true })
})
