import { describe } from 'node:test'
import { ServerProcess } from '../../../support/server-process.ts'

// The HTTP suites normally run with the fast path. This file repeats them on the routes alone.
ServerProcess.sharedSettings.push('http.fastPath=false')

await describe('without the fast path', async () => {
  await import('../surface.test.ts')
  await import('../subtleties.slow.test.ts')
})
