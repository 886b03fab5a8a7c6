import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { writeClientPackage, writePackage, writeStandalone } from './installed-tree.ts'
import { fileNames, root, version } from './manifest.ts'
import { billOfMaterials } from './third-parties.ts'

const help = `npm run release [-- [--out FOLDER] [ARTIFACT...]]

Builds the files of a release and their SHA256SUMS into release/. It publishes nothing.
The artifacts are: ${Object.keys(fileNames).join(', ')}.
An artifact whose tool is missing is skipped with a message. If you name it, the command fails instead.`

interface Artifact {
  /** A command that succeeds if this machine can build the artifact, and the name of what it looks for. */
  readonly needs?: { readonly what: string; readonly probe: string }
  /** Writes `file`. `scratch` is an empty folder. */
  build(file: string, scratch: string): unknown
}

const artifacts: Record<keyof typeof fileNames, Artifact> = {
  archive: {
    needs: {
      what: 'Linux with GNU tar',
      probe: 'test "$(uname)" = Linux && tar --sort=name --version'
    },
    async build(file, scratch) {
      const name = fileNames.archive.replace('.tar.gz', '')
      await writeStandalone(join(scratch, name))
      const owner = ['--owner=0', '--group=0', '--numeric-owner', '--mode=u+rw,go=rX']
      run('tar', '-czf', file, '--sort=name', ...owner, '-C', scratch, name)
    }
  },
  server: {
    async build(file, scratch) {
      await writePackage(scratch)
      run('npm', 'pack', scratch, '--pack-destination', dirname(file))
    }
  },
  client: {
    async build(file, scratch) {
      run('npm', 'run', 'prepack', '--workspace=client')
      await writeClientPackage(scratch)
      run('npm', 'pack', scratch, '--pack-destination', dirname(file))
    }
  },
  wheel: {
    needs: {
      what: 'client/python and pip',
      probe: 'test -d client/python && python3 -m pip --version'
    },
    build: (file) =>
      run(
        'python3',
        '-m',
        'pip',
        'wheel',
        '-q',
        '--no-deps',
        '-w',
        dirname(file),
        './client/python'
      )
  },
  image: {
    needs: { what: 'a running Docker engine', probe: 'docker version' },
    async build(file, scratch) {
      const [tag, saved] = [`anneal:${version}`, join(scratch, 'image')]
      const label = `--label=org.opencontainers.image.version=${version}`
      run('docker', 'build', '--network=host', '--file=deploy/Dockerfile', label, '--tag', tag, '.')
      run('docker', 'save', '--output', saved, tag)
      run('gzip', saved)
      await cp(`${saved}.gz`, file)
    }
  },
  chart: {
    needs: { what: 'Helm', probe: 'helm version' },
    async build(file, scratch) {
      const versions = ['--version', version, '--app-version', version]
      run('helm', 'package', 'deploy/helm/anneal', ...versions, '--destination', scratch)
      await cp(join(scratch, `anneal-${version}.tgz`), file)
    }
  },
  materials: { build: (file) => writeFile(file, billOfMaterials()) }
}

function run(program: string, ...args: string[]): void {
  execFileSync(program, args, { cwd: root, stdio: ['ignore', 'ignore', 'inherit'] })
}

async function release(out: string, wanted: readonly string[]): Promise<void> {
  await mkdir(out, { recursive: true })
  let sums = ''
  for (const name of Object.keys(artifacts) as (keyof typeof artifacts)[]) {
    const { needs, build } = artifacts[name]
    const file = join(out, fileNames[name])
    if (wanted.length === 0 || wanted.includes(name)) {
      await rm(file, { force: true })
      if (needs && spawnSync('sh', ['-c', needs.probe], { cwd: root }).status !== 0) {
        console.error(`NOT BUILT: ${fileNames[name]} needs ${needs.what}`)
        if (wanted.length > 0) process.exitCode = 1
        continue
      }
      const scratch = await mkdtemp(join(tmpdir(), 'anneal-release-'))
      try {
        await build(file, scratch)
      } finally {
        await rm(scratch, { recursive: true })
      }
      if (!existsSync(file)) throw new Error(`${file} was not written; do all versions agree?`)
      console.log(file)
    }
    if (!existsSync(file)) continue
    const sum = createHash('sha256').update(await readFile(file))
    sums += `${sum.digest('hex')}  ${fileNames[name]}\n`
  }
  await writeFile(join(out, 'SHA256SUMS'), sums)
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { out: { type: 'string', default: join(root, 'release') }, help: { type: 'boolean' } }
})
if (values.help || positionals.some((name) => !Object.hasOwn(artifacts, name))) {
  console.log(help)
  process.exitCode = values.help ? 0 : 2
} else {
  await release(resolve(values.out), positionals)
}
