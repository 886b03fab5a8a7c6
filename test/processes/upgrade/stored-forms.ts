/**
 * Fingerprints the code that decides what a node or a backup stores. Samples would miss a new optional field, so this reads the
 * sources instead: each function that handles bytes, rows or files, with the constants, types and Protobuf messages that it names.
 * Comments, layout and the wording of messages do not count. Running this file records the fingerprints.
 */
import { createHash } from 'node:crypto'
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseSync } from 'oxc-parser'
import { backupFormat } from '../../../backup/format/manifest.ts'
import { root } from '../../../deploy/release/manifest.ts'
import { directoryFormat } from '../../../server/process/directory-format.ts'

const recordPath = join(import.meta.dirname, 'stored-forms.txt')
export const formatsLine = `directory format ${directoryFormat}, backup format ${backupFormat}`

/** A declaration that matches this may define a stored form. */
const storing =
  /Byte(Writer|Reader)|\b(writer|reader)\s*\.|\.(write|read|set)(Big|U?Int|Uint|Double|Float)|Buffer\.of\(|\b(read|write)Meta\b|metaRowKey|Row(Name)? = '|RecordKind|toBinary|fromBinary|[a-z]Schema\b|JSON\.parse|\b(writeFile|rename|mkdir)(Sync)?\(|target\.write|type: 'put'/
/** All declarations of these files count. */
const wholeFiles =
  /^(core\/(bytes|hash|collection-json)|backup\/format\/.*|ring\/ring-position|server\/redis\/commands\/collection|storage\/rows\/(keys|object-key|stored-bucket|key-index)|storage\/leveldb\/database-directory|server\/process\/directory-(format|lock)|.*-(codec|kind))\.ts$/
/** These files only build messages and answers, or read files of other programs. */
const neverStored =
  /^(server\/(admin|api|config|gateway|health|http|membership|peers|quorum|supervisor|tls)\/|server\/status\/(?!history)|server\/redis\/(?!commands)|repair\/anti-entropy\/|server\/watch\/(?!bookmarks)|server\/process\/(output|package-root)|ring\/claim\/|backup\/read\/|server\/paxos\/(command-router|reserved-read)|backup\/target\/s3)/

interface Declaration {
  readonly names: readonly string[]
  readonly isConstant: boolean
  readonly text: string
  readonly tree: unknown
}

/** Returns the declarations at the top of a file. Each member of a class is one of its own. */
function declarationsOf(file: string): Declaration[] {
  const source = readFileSync(join(root, file), 'utf8')
  return parseSync(file, source).program.body.flatMap((statement) => {
    const node = statement.type === 'ExportNamedDeclaration' ? statement.declaration : statement
    if (node === null || node.type === 'ImportDeclaration') return []
    const isConstant = node.type === 'VariableDeclaration'
    const ids = isConstant ? node.declarations.map(({ id }) => id) : 'id' in node ? [node.id] : []
    const names = node.type === 'ClassDeclaration' ? [] : ids.flatMap((id) => serialize(id).names)
    const trees = node.type === 'ClassDeclaration' ? node.body.body : [node]
    return trees.map((tree) => ({
      names,
      isConstant,
      tree,
      text: source.slice(tree.start, tree.end)
    }))
  })
}

/** Returns a syntax tree as text, without positions and sentences, and the identifiers in it. */
function serialize(tree: unknown): { text: string; names: string[] } {
  const names: string[] = []
  const text = JSON.stringify(tree, (key, value: unknown) => {
    if (key === 'start' || key === 'end' || key === 'raw') return undefined
    if (key === 'name' && typeof value === 'string') names.push(value)
    if (typeof value === 'string' && /(\S+ ){4}/.test(value)) return 'sentence'
    return typeof value === 'bigint' ? String(value) : value
  })
  return { text, names }
}

/** Returns the fields of each Protobuf message, by the name of its generated schema. */
function protobufMessages(): Map<string, string> {
  const messages = new Map<string, string>()
  for (const file of globSync('proto/**/*.proto', { cwd: root })) {
    const text = readFileSync(join(root, file), 'utf8').replaceAll(/\/\/.*/g, '')
    for (const [, name, body = ''] of text.matchAll(/^(?:message|enum) (\w+) \{(\}|.*?^\})/gms))
      messages.set(`${name}Schema`, body.replaceAll(/\s+/g, ' '))
  }
  return messages
}

/** Returns one line for each file that defines a stored form, with its fingerprint. */
export function fingerprints(): string[] {
  const files = globSync('{backup,core,repair,ring,server,storage}/**/*.ts', { cwd: root })
  const sources = files.filter((file) => !neverStored.test(file)).sort()
  const declared = new Map(sources.map((file) => [file, declarationsOf(file)]))
  const constants = [...declared.values()].flat().filter(({ isConstant }) => isConstant)
  const messages = protobufMessages()
  return [...declared].flatMap(([file, own]) => {
    const found = new Set(own.filter(({ text }) => wholeFiles.test(file) || storing.test(text)))
    const imports = readFileSync(join(root, file), 'utf8').match(/^import [^']*/gm) ?? []
    const imported = new Set(imports.join().match(/\w+/g))
    const names = new Set<string>()
    const parts: string[] = []
    // Both sets grow during their loops.
    for (const { tree } of found) {
      const serialized = serialize(tree)
      parts.push(serialized.text)
      for (const name of serialized.names.filter((one) => !names.has(one))) {
        names.add(name)
        for (const one of imported.has(name) ? constants : own)
          if (one.names.includes(name)) found.add(one)
      }
    }
    for (const name of names) {
      const body = messages.get(name) ?? ''
      if (body !== '') parts.push(body)
      for (const word of body.match(/\b[A-Z]\w+/g) ?? []) names.add(`${word}Schema`)
    }
    const hash = createHash('sha256').update(parts.sort().join('\n')).digest('hex')
    return parts.length === 0 ? [] : `${file} ${hash.slice(0, 12)}`
  })
}

export function recordedLines(): string[] {
  return readFileSync(recordPath, 'utf8').trimEnd().split('\n')
}

export const advice = `If a directory or a backup can now hold bytes, a row or a file that it could not hold before, even an optional field or a flag:
1. Raise directoryFormat in server/process/directory-format.ts above that of the last release, which becomes lastReleaseFormat, so that older releases refuse the directory.
2. Raise backupFormat in backup/format/manifest.ts too, if a backup can hold the new form. It holds objects as rows do.
3. Keep reading the old form. Write the new one only at latestFeatureLevel, because until then a node may go back to the last release.
4. Say in CHANGELOG.md that the last release cannot read it, and run: npx node test/processes/upgrade/stored-forms.ts
If only the code has changed, and all stored bytes mean what they did, run that command with --same-forms.`

if (import.meta.main) {
  if (recordedLines()[0] === formatsLine && !process.argv.includes('--same-forms')) {
    console.error(`Nothing was recorded, because no format number has changed. ${advice}`)
    process.exit(1)
  }
  writeFileSync(recordPath, `${[formatsLine, ...fingerprints()].join('\n')}\n`)
}
