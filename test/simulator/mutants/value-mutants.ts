import type { ValueInvariant } from '../values/value-life.ts'
import type { Mutant } from './mutant.ts'

type Edit = readonly [file: string, find: string, replace: string]

function mutant(name: string, rule: string, caughtBy: ValueInvariant, ...edits: Edit[]): Mutant {
  return {
    name,
    rule,
    caughtBy: [caughtBy],
    script: 'value files keep their rules through crashes, damage and a full disk',
    edits: edits.map(([file, find, replace]) => ({
      file: `storage/values/${file}.ts`,
      find,
      replace
    }))
  }
}

/** Each mutant drops one of the ten rules in docs/internals/value-files.md. */
export const valueMutants: readonly Mutant[] = [
  mutant(
    'values-unsynced',
    'Rule 1: a file is synced before the batch that names its places.',
    'value-kept',
    [
      'value-files',
      'if (added.size > 0) await this.appender.synced()',
      'await this.appender.written()'
    ]
  ),
  mutant(
    'moves-unsynced',
    'Rule 1: the copies of the mover are synced before their batch.',
    'value-kept',
    ['value-files', 'try { await this.appender.synced()', 'try {']
  ),
  mutant('value-file-unnamed', 'Rule 1: the directory of a new file is synced.', 'value-kept', [
    'appender',
    'await this.#files.syncNames()',
    ''
  ]),
  mutant(
    'record-without-key',
    'Rule 2: a record belongs to the key in its head and its checksum.',
    'value-own',
    ['record', ' && head.key.equals(key)', ''],
    [
      'value-files',
      'return bodyOf(record, head)',
      'return sealedPut(key, bodyOf(record, head).subarray(8)).value'
    ]
  ),
  mutant(
    'value-file-number-reused',
    'Rule 3: no number of a file is used twice.',
    'file-number-unique',
    ['file-table', 'if (this.#recordedNext !== this.#next)', 'if (false)']
  ),
  mutant(
    'short-value-file-trusted',
    'Rule 4: a short or missing file is evidence of loss.',
    'loss-noticed',
    ['open-values', 'log, table.loss)', 'log)']
  ),
  mutant(
    'key-inferred-from-file',
    'Rule 5: only rows decide what is alive.',
    'value-stays-deleted',
    [
      'live-records',
      'isSamePlace(placeIn(key, rows[i]), place)',
      '!rows[i] || isSamePlace(placeIn(key, rows[i]), place)'
    ],
    [
      'value-files',
      'isSamePlace(placeIn(key, rows[i]), from)',
      '!rows[i] || isSamePlace(placeIn(key, rows[i]), from)'
    ]
  ),
  mutant(
    'move-overtakes-delete',
    'Rule 6: a move replaces a place only if the row still has it.',
    'value-stays-deleted',
    ['value-files', 'isSamePlace(placeIn(key, rows[i]), from)', 'true']
  ),
  mutant(
    'value-file-deleted-by-count',
    'Rule 7: a count never decides that a file is dead.',
    'value-kept',
    [
      'mover',
      'const moves: Move[] = []',
      'if (file.liveBytes === 0) return values.remove(file); const moves: Move[] = []'
    ]
  ),
  mutant(
    'value-file-deleted-behind-damage',
    'Rule 7: the records behind a damaged head are found by their rows.',
    'value-kept',
    ['live-records', 'if (!file.isCounted || offset < file.syncedBytes)', 'if (false)']
  ),
  mutant(
    'value-file-deleted-before-its-batch',
    'Rule 7: a file whose batch is still to come is not dead.',
    'value-kept',
    ['mover', ' && one.pendingBytes === 0', '']
  ),
  mutant(
    'lost-race-is-damage',
    'Rule 8: a read that the mover has overtaken reads the place again.',
    'value-kept',
    ['value-files', 'if (!isSamePlace(placeIn(key, again), place))', 'if (false)']
  ),
  mutant(
    'dead-values-uncounted',
    'Rule 9: the batch that kills a value counts its bytes.',
    'space-returns',
    ['value-files', 'if (old) this.#noteKilled(old)', '']
  ),
  mutant(
    'dead-open-file-stays',
    'Rule 10: the open file is sealed when much of it is dead.',
    'space-returns',
    ['mover', 'if (isLarge || this.#isDiskFull) appender.seal()', '']
  )
]
