import { join } from 'node:path'

/** The entry point of the unbundled sources. */
export const sources = join(import.meta.dirname, '../../bin/anneal.js')

/** The published bundle if `npm test` has built it, otherwise the sources. */
export const program = process.env['TEST_PROGRAM'] ?? sources
