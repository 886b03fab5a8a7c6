/**
 * The guides for servers, and the machines that `npm run check:docs` runs them on. Each guide runs in both ways of the admin shell.
 * For real machines, the programs in `machines/` stand in for SSH, sudo and systemd. The archive, the unit file, the users,
 * the paths, TLS and the tokens are the real ones. A trial runs as an ordinary user, without those programs.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Command, codeBlocks, commandsOf } from './code-blocks.ts'

const root = join(import.meta.dirname, '../..')
export const installation = 'docs/how-to/install.md'
const secure = 'docs/how-to/secure-a-cluster.md'
const grow = 'docs/how-to/grow-shrink-replace.md'
const backUp = 'docs/how-to/back-up.md'
const operate = 'docs/how-to/operate.md'
const recover = 'docs/how-to/recover.md'
const regions = 'docs/how-to/run-in-several-regions.md'
export const guides = [
  installation,
  secure,
  grow,
  backUp,
  operate,
  recover,
  regions,
  'docs/how-to/export-and-import.md'
]

export const ways = ['machines', 'trial'] as const
export type Way = (typeof ways)[number]

export const isForServers = (page: string): boolean => guides.includes(page)
export const canBeMachines = process.platform === 'linux' && process.getuid?.() === 0

/** Returns the commands of a page. In a guide for servers, each block is one command, because a reader pastes it whole. */
export function commandsOfPage(page: string): Command[] {
  const blocks = codeBlocks(readFileSync(join(root, page), 'utf8'))
  if (!isForServers(page)) return blocks.flatMap(commandsOf)
  return blocks
    .filter(({ language }) => language === 'sh')
    .map(({ line, lines }) => ({ line, text: lines.join('\n') }))
}

/** What happens before a block, or must be true after it: a fault, or a step that the page gives in prose. */
interface Scene {
  readonly page: string
  /** A prefix of the block. */
  readonly command: string
  readonly before?: string
  readonly after?: string
}

/** Returns the first blocks of "Add nodes" for another node. They create, install and join it. */
function stepsToAdd(node: number, count: number): string {
  const blocks = commandsOfPage(grow).slice(0, count)
  return blocks.map(({ text }) => text.replaceAll(/(?<=[nN.])4\b/g, String(node))).join('\n')
}

const lose = (ids: string) => `for id in ${ids}; do lose $id; done`
const readsCart = (id: string) =>
  `ANNEAL_TOKEN_FILE=shop-token anneal get cart alice --node $(address ${id}):8801 | grep milk`
/** Nodes that have all lost their data must not bootstrap a cluster, although they reach each other. */
const waitsForInit =
  "sleep 5; { anneal get cart alice 2>&1 || true; } | grep 'belongs to no cluster'"
const serves = { after: readsCart('n2') }

export const scenes: readonly Scene[] = [
  { page: secure, command: 'anneal cert create --dir new-certs --client', ...serves },
  { page: secure, command: "sed -i '/^  previousSecret", ...serves },
  { page: secure, command: '(for id in $(nodes); do on $id "find', ...serves },
  { page: grow, command: 'anneal node join', after: readsCart('n4') },
  { page: grow, command: 'anneal node replace', before: stepsToAdd(5, 2), after: readsCart('n5') },
  {
    page: grow,
    command: 'anneal node remove',
    before: `${stepsToAdd(6, 3)}\n${lose('n6')}`,
    ...serves
  },
  { page: backUp, command: 'allow_backups n1 && install', before: lose('$(nodes)') },
  { page: backUp, command: 'cat tokens.txt', ...serves },
  { page: operate, command: 'wipe n2 && start', after: `wait_for n2\n${readsCart('n2')}` },
  { page: operate, command: 'install_node n2', before: lose('n2') },
  { page: operate, command: 'wait_for n2', ...serves },
  { page: recover, command: 'wipe n2', before: 'wait_for $(nodes)' },
  { page: recover, command: 'anneal_on n2', ...serves },
  { page: recover, command: 'stop n2 && anneal_on', after: 'wait_for n2' },
  {
    page: recover,
    command: '(for id in $(nodes); do on $id "tar -tf',
    before: `${lose('$(nodes)')}\nallow_backups n1\ninstall_node $(nodes)\n${waitsForInit}`
  },
  { page: recover, command: 'start $(nodes)', ...serves },
  { page: recover, command: 'stop $(nodes) &&\n', ...serves },
  { page: regions, command: 'anneal node leave', after: readsCart('us1') }
]

/** Defines `lose ID`, which kills a node and deletes all files of its machine. */
const losing: Record<Way, string> = {
  machines: 'lose() { lose-machine $(address $1); }',
  trial: 'lose() { kill -KILL $(cat ../trial/$1/pid) && stop $1 && rm -r ../trial/$1; }'
}

/** Returns the script for a block. It fails if any command fails. */
export function scriptOf(page: string, block: string, way: Way): string {
  const scene = scenes.find((one) => one.page === page && block.startsWith(one.command))
  // The trap does not see the first commands of a list with `&&`, so the exit code of each part counts too.
  const parts = [scene?.before, block, scene?.after]
    .filter((part) => part !== undefined)
    .map((part) => `{ ${part}\n} < /dev/null 2>&1; failed=$((failed | $?))`)
  const script = [losing[way], `failed=0; trap 'failed=1' ERR`, ...parts, '(exit $failed)'].join(
    '\n'
  )
  // The reader of a guide puts in the addresses of real machines.
  return way === 'machines' ? script.replaceAll('=127.0.', '=10.0.') : script
}

let release: string | null = null

/** Builds the archive once, and returns its folder. */
function builtRelease(): string {
  if (release !== null) return release
  const folder = mkdtempSync(join(tmpdir(), 'anneal-docs-release-'))
  process.once('exit', () => rmSync(folder, { recursive: true }))
  execFileSync(process.execPath, [
    join(root, 'deploy/release/release.ts'),
    '--out',
    folder,
    'archive'
  ])
  release = folder
  return folder
}

/**
 * Prepares an empty directory for the machines, and returns the command that runs a program on the operator's machine.
 * The machines share a private network, and all their processes end with that program.
 */
export function adminShell(directory: string, way: Way): string[] {
  cpSync(join(import.meta.dirname, 'machines'), join(directory, 'bin'), { recursive: true })
  cpSync(builtRelease(), join(directory, 'machines/admin/home'), { recursive: true })
  const namespaces = ['unshare', '--net', '--pid', '--mount-proc', '--kill-child']
  const setUp = `ip link set lo up; ip address add 10.0.0.1/16 dev lo; chmod 755 .; mkdir backups
    chown -R 1000 machines/admin/home; mount --bind . /mnt; exec /mnt/bin/machine admin "$@"`
  const user = way === 'trial' ? ['sudo', '-u', '1000', 'env', 'PATH=/usr/bin:/bin'] : []
  return [...namespaces, 'sh', '-ec', setUp, 'sh', ...user]
}
