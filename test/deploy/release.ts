/**
 * `npm run suite -- release [FOLDER]`: installs the files of `npm run release` outside the checkout and uses them.
 * It follows the trial of docs/how-to/install.md as written, which takes ports 8801 and 9801 of three loopback addresses.
 */

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { type TestContext, test } from 'node:test'
import { fileNames, nodeVersion, root, version } from '../../deploy/release/manifest.ts'
import { codeBlocks } from '../docs/code-blocks.ts'
import { freePorts } from '../processes/harness/free-ports.ts'
import { tryCommand } from './container-command.ts'

const release = resolve(process.argv[2] ?? join(root, 'release'))
const file = (name: keyof typeof fileNames) => join(release, fileNames[name])
const ifBuilt = (name: keyof typeof fileNames) => ({ skip: !existsSync(file(name)) && 'not built' })
const stopJobs = "trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT"

async function emptyFolder(t: TestContext): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'anneal-installed-'))
  t.after(() => rm(folder, { recursive: true }))
  return folder
}

/** Runs a script that must not fail, and returns its output. */
async function shell(folder: string, script: string, env = {}): Promise<string> {
  const command = ['/bin/bash', '-ec', `${stopJobs}\n${script}`]
  const { code, stdout, stderr } = await tryCommand(command, env, folder)
  assert.equal(code, 0, `${stdout}${stderr}`)
  return stdout
}

/** Returns a script that uses the parts of a node that lie outside the bundle: LevelDB, the plots and Lua. */
async function tourOf(start: string): Promise<string> {
  const [http, peer, redis] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  return `${start} --http ${http} --peer ${peer} --redis ${redis} --set replication.n=1 > log 2>&1 &
    curl -sf --retry 60 --retry-all-errors --retry-delay 1 http://${http}/readyz > /dev/null || cat log
    exec 3<> /dev/tcp/${redis?.replace(':', '/')}
    printf 'EVAL "return 6*7" 1 k\\r\\n' >&3
    head -n 1 <&3 | grep :42
    curl -sfL http://${http}/dashboard/main.js | grep uPlot > /dev/null`
}

test('the checksums cover the files', async () => {
  const checked = await shell(release, 'sha256sum --check SHA256SUMS')
  for (const name of Object.values(fileNames)) {
    assert.equal(checked.includes(name), existsSync(join(release, name)), name)
  }
})

test('the page leads from the archive to a secured cluster, without Node.js', async (t) => {
  const folder = await emptyFolder(t)
  await cp(file('archive'), join(folder, fileNames.archive))
  await cp(join(release, 'SHA256SUMS'), join(folder, 'SHA256SUMS'))
  await mkdir(join(folder, 'tools'))
  const tools =
    'base64 bash cat cp curl dirname gzip head mkdir paste readlink rm sed setsid sha256sum sleep tar'
  for (const path of (await shell(folder, `type -P ${tools}`)).trim().split('\n')) {
    await symlink(path, join(folder, 'tools', path.replace(/.*\//, '')))
  }
  const steps = codeBlocks(await readFile(join(root, 'docs/how-to/install.md'), 'utf8')).map(
    ({ lines }) => lines.join('\n')
  )
  const stranger = `curl -s -o /dev/null -w ' %{http_code}' --cacert n1/ca.crt https://$N2:8801/kv/cart/alice`
  const script = ["trap 'stop $(nodes)' EXIT", ...steps, stranger].join('\n')
  const output = await shell(folder, script, { PATH: join(folder, 'tools') })
  assert.match(output, /healthy.*\["milk"\]\s+401$/s)
})

test('the archive has the pinned Node.js, licences, a valid unit, and works through a link', async (t) => {
  const folder = await emptyFolder(t)
  await shell(folder, `tar -xzf '${file('archive')}' --strip-components 1; ln -s bin/anneal link`)
  assert.equal(await shell(folder, 'lib/node --version'), `v${nodeVersion}\n`)
  assert.ok((await shell(folder, './link --version')).includes(version))
  await shell(folder, 'grep -q LevelDB THIRD-PARTY-LICENSES; test -s NODE-LICENSE; test -s LICENSE')
  await shell(folder, 'ls deploy/prometheus/rules/anneal.yml deploy/grafana/dashboards/repair.json')
  await shell(folder, await tourOf('./link start'))
  if ((await tryCommand(['systemd-analyze', '--version'])).code !== 0) return
  const verify = `sed -i "s#/usr/local#$PWD#" anneal.service; systemd-analyze verify ./anneal.service 2>&1`
  assert.doesNotMatch(await shell(folder, verify), /anneal\.service/)
})

test('the demo of the archive does not suggest npx', async (t) => {
  const script = `tar -xzf '${file('archive')}' --strip-components 1
    bin/anneal demo > log 2>&1 &
    for attempt in $(seq 120); do grep -q ^Stop: log && break; sleep 1; done
    cat log; bin/anneal demo diverge --keys 1`
  const output = await shell(await emptyFolder(t), script)
  assert.match(output, /one of them: anneal key/)
  assert.doesNotMatch(output, /npx/)
})

test('the npm packages install without a registry', async (t) => {
  const folder = await emptyFolder(t)
  await writeFile(join(folder, 'package.json'), '{}')
  await shell(folder, `npm install --offline '${file('server')}' '${file('client')}'`)
  await shell(folder, await tourOf('node_modules/.bin/anneal start'))
  await shell(folder, `node --input-type=module -e "import { AnnealClient } from 'anneal-client'"`)
})

test('the wheel installs into a new environment', ifBuilt('wheel'), async (t) => {
  const script = `python3 -m venv env; env/bin/pip install -q '${file('wheel')}'; env/bin/python -c 'import anneal_client'`
  await shell(await emptyFolder(t), script)
})

test('the image loads and runs a node without privileges', ifBuilt('image'), async (t) => {
  const run = `docker run --rm --network host --read-only --cap-drop ALL anneal:${version} start`
  await shell(await emptyFolder(t), `docker load --input '${file('image')}'\n${await tourOf(run)}`)
})

test('the packaged chart renders the image of its version', ifBuilt('chart'), async (t) => {
  const render = `helm template anneal '${file('chart')}' --set image.repository=example.com/anneal,auth.enabled=false`
  assert.ok((await shell(await emptyFolder(t), render)).includes(`example.com/anneal:${version}`))
})

test('the bill of materials lists the libraries and Node.js, but no development tool', async () => {
  const { components } = JSON.parse(await readFile(file('materials'), 'utf8'))
  const isListed = (name: string) => components.some((each: { name: string }) => each.name === name)
  assert.deepEqual(['classic-level', 'node', 'esbuild'].map(isListed), [true, true, false])
})
