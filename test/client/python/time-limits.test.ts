import { test } from 'node:test'
import { runScript, skip } from '../run-python.ts'

test('the time limit of the Python client follows the size, unless it is chosen', { skip }, () => {
  runScript('time_limits.py')
})
