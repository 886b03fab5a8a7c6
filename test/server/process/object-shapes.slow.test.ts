import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { promisify } from 'node:util'

const source = new URL('../../../server/process/object-shapes.ts', import.meta.url)

/** Whether a request and its response avoid hash tables, after earlier ones that were all collected. */
async function areFastAfter(preparation: string): Promise<boolean[]> {
  const script = `
    import { IncomingMessage, ServerResponse } from 'node:http'
    import { keepObjectShapes } from '${source}'
    ${preparation}
    const create = () => new ServerResponse(new IncomingMessage(null))
    for (let probe = 0; probe < 10; probe++) {
      create()
      for (let i = 0; i < 4; i++) gc()
    }
    const response = create()
    console.log(JSON.stringify([%HasFastProperties(response.req), %HasFastProperties(response)]))`
  const flags = ['--allow-natives-syntax', '--expose-gc', '--input-type=module']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', script])
  return JSON.parse(stdout)
}

test('requests stay fast after garbage collections between the first ones', async () => {
  assert.deepEqual(await areFastAfter('keepObjectShapes()'), [true, true])
  const advice = 'this Node.js does not need object-shapes.ts: delete it'
  assert.ok((await areFastAfter('')).includes(false), advice)
})
