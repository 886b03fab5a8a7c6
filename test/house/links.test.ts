import assert from 'node:assert/strict'
import { existsSync, globSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { test } from 'node:test'

const root = join(import.meta.dirname, '../..')
const topPages = readdirSync(root).filter((name) => name.endsWith('.md'))
const docsPages = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.md'))
  .map((name) => join('docs', name))
const otherPages = globSync('{client,client/python,examples,test/bench}/README.md', { cwd: root })

interface Link {
  readonly target: string
  readonly anchor: string
}

/** Returns a page's links within the repository, with paths relative to the root. */
function localLinks(page: string): Link[] {
  const text = readFileSync(join(root, page), 'utf8').replaceAll(/```.*?```/gs, '')
  const links: Link[] = []
  for (const [, link = ''] of text.matchAll(/\]\(([^)\s]+)\)/g)) {
    if (/^[a-z]+:/.test(link)) continue
    const [path = '', anchor = ''] = link.split('#')
    const target = path === '' ? page : relative(root, resolve(root, dirname(page), path))
    links.push({ target, anchor })
  }
  return links
}

/** Returns the anchors of a page's headings: lower case, hyphens for spaces, no punctuation. */
function anchors(page: string): Set<string> {
  const text = readFileSync(join(root, page), 'utf8').replaceAll(/```.*?```/gs, '')
  const slug = (heading: string): string =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
      .trim()
      .replaceAll(/\s/g, '-')
  return new Set([...text.matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) => slug(heading)))
}

test('every link points to an existing file and heading', () => {
  const broken: string[] = []
  for (const page of [...topPages, ...docsPages, ...otherPages]) {
    for (const { target, anchor } of localLinks(page)) {
      if (!existsSync(join(root, target))) broken.push(`${page}: no file ${target}`)
      else if (anchor !== '' && !anchors(target).has(anchor)) {
        broken.push(`${page}: no heading ${anchor} in ${target}`)
      }
    }
  }
  assert.deepEqual(broken, [])
})

test('every page can be reached from README.md', () => {
  const reached = new Set(['README.md'])
  for (const page of reached) {
    for (const { target } of localLinks(page)) {
      if (target.endsWith('.md') && existsSync(join(root, target))) reached.add(target)
    }
  }
  assert.deepEqual(
    [...topPages, ...docsPages].filter((page) => !reached.has(page)),
    []
  )
})

test('every path in backticks names a file or folder of the repository', () => {
  const exclude = ['**/node_modules', 'dist', 'release']
  const entries = globSync('{**/*,.ci/*,.github/**/*}', { cwd: root, exclude })
  const topFolders = new Set(entries.flatMap((entry) => /^([^/]+)\//.exec(entry)?.[1] ?? []))
  // Other text with slashes, such as a key or a media type, neither starts at the root nor names a source file.
  const isPath = (text: string) =>
    /\w\.(tsx?|proto)$/.test(text) ||
    (text.includes('/') && topFolders.has(text.split('/')[0] ?? ''))
  // A page may leave out the leading folders.
  const exists = (path: string) =>
    entries.some((entry) => `/${entry}`.endsWith(`/${path.replace(/\/$/, '')}`))
  const missing = [...topPages, ...docsPages]
    .filter((page) => page !== 'CHANGELOG.md')
    .flatMap((page) =>
      [...readFileSync(join(root, page), 'utf8').matchAll(/`([\w./-]+)`/g)]
        .filter(([, text = '']) => isPath(text) && !exists(text))
        .map(([, path]) => `${page}: ${path}`)
    )
  assert.deepEqual(missing, [])
})

test("the README's link to a put leads to its four steps, in the first function of the file", () => {
  const [, path = ''] =
    /\[a put\]\((.+?)\)/.exec(readFileSync(join(root, 'README.md'), 'utf8')) ?? []
  const [first = ''] = /function .*?\n}\n/s.exec(readFileSync(join(root, path), 'utf8')) ?? []
  assert.match(first, /routeOf\(.*stageWrite\(.*new WriteReplication\(.*outcome/s)
})

test('the check finds pages', () => {
  assert.ok(docsPages.length > 5)
  assert.ok(docsPages.every((page) => statSync(join(root, page)).size > 0))
})
