import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/**
 * Part of `npm run lint`. Regenerates the protobuf code and the client's types in a temporary directory, and compares
 * them with the committed files. Exits with 1 if the code is stale or generation fails.
 */

const root = join(import.meta.dirname, '../..')
const generatedFolders = ['proto/gen', 'client/gen']

function fail(message: string): never {
  console.error(`check:generated: ${message}`)
  process.exit(1)
}

/** Reads all files below `directory`, by relative path. A missing directory counts as empty. */
function filesBelow(directory: string): Map<string, string> {
  const files = new Map<string, string>()
  if (!existsSync(directory)) return files
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    const path = join(entry.parentPath, entry.name)
    files.set(path.slice(directory.length + 1), readFileSync(path, 'utf8'))
  }
  return files
}

/** Returns a line for each missing, obsolete or changed file of a generated folder. */
function differences(generated: string): string[] {
  const committed = filesBelow(join(root, generated))
  const fresh = filesBelow(join(directory, generated))
  const lines: string[] = []
  for (const [path, text] of fresh) {
    if (!committed.has(path)) lines.push(`${generated}/${path} is missing`)
    else if (committed.get(path) !== text)
      lines.push(`${generated}/${path} differs from its schema`)
  }
  for (const path of committed.keys()) {
    if (!fresh.has(path)) lines.push(`${generated}/${path} has no schema any more`)
  }
  return lines
}

const directory = mkdtempSync(join(tmpdir(), 'anneal-generated-'))
process.on('exit', () => rmSync(directory, { recursive: true, force: true }))

// npm puts node_modules/.bin on the path of its scripts: buf and its plugin are found there.
const buf = spawnSync('buf', ['generate', '--output', directory], { cwd: root, encoding: 'utf8' })
if (buf.error !== undefined) {
  fail(`buf did not start (${buf.error.message}); run this as \`npm run lint\``)
}
if (buf.status !== 0) fail(`buf generate failed:\n${buf.stderr}`)

const script = join(root, 'deploy/client-types.ts')
const types = spawnSync(process.execPath, [script, directory], { encoding: 'utf8' })
if (types.status !== 0) fail(`the client's types could not be generated:\n${types.stderr}`)

const stale = generatedFolders.flatMap(differences)
if (stale.length > 0) {
  fail(
    `the generated code is stale; run \`npm run generate\` and commit it.\n  ${stale.join('\n  ')}`
  )
}
console.log('check:generated: the generated code matches the schema')
