/** Finds a missing case of redis.long.test.ts without starting a node. */
import { test } from 'node:test'
import { checkRedisCases } from './redis.ts'

test('every Redis command has a case at its largest counts', checkRedisCases)
