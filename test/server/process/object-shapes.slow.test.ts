import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { promisify } from 'node:util'

const source = new URL('../../../server/process/object-shapes.ts', import.meta.url)

/** Whether the objects from the script's function `create` avoid hash tables, after earlier ones that were all collected. */
async function areFastAfter(preparation: string): Promise<boolean[]> {
  const script = `
    import { IncomingMessage, ServerResponse } from 'node:http'
    import { keepObjectShapes, ShapeKeeper } from '${source}'
    ${preparation}
    for (let probe = 0; probe < 20; probe++) {
      create()
      for (let i = 0; i < 4; i++) gc()
    }
    console.log(JSON.stringify(create().map((object) => %HasFastProperties(object))))`
  const flags = ['--allow-natives-syntax', '--expose-gc', '--input-type=module']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', script])
  return JSON.parse(stdout)
}

const advice = 'this Node.js does not need object-shapes.ts: delete it'

test('requests stay fast after garbage collections between the first ones', async () => {
  const create = `function create() {
    const request = new IncomingMessage(null)
    return [request, new ServerResponse(request)]
  }`
  assert.deepEqual(await areFastAfter(`keepObjectShapes(); ${create}`), [true, true])
  assert.ok((await areFastAfter(create)).includes(false), advice)
})

test('a class with many fields stays fast only with a keeper', async () => {
  const fields = Array.from({ length: 20 }, (_, i) => `#field${i};`).join('')
  const [kept, plain] = await areFastAfter(`
    const keeper = new ShapeKeeper()
    class Kept { ${fields} constructor() { keeper.note(this) } }
    class Plain { ${fields} }
    const create = () => [new Kept(), new Plain()]`)
  assert.equal(kept, true)
  assert.equal(plain, false, advice)
})
