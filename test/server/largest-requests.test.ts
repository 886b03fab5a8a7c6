/** Finds a missing case of largest-requests.slow.test.ts without starting a node. */
import { test } from 'node:test'
import { checkRedisCases } from './largest-requests/redis.ts'

test('every Redis command has a case at its largest counts', checkRedisCases)
