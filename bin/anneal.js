#!/usr/bin/env node
// Old versions of Node.js must be able to parse this file, so that they reach the version check.

import { existsSync } from 'node:fs'

const isCheckout = existsSync(new URL('../deploy/refresh-bundle.js', import.meta.url))

const [major, minor] = process.versions.node.split('.').map(Number)
if (major < 22 || (major === 22 && minor < 18)) {
  const advice = isCheckout
    ? 'after `npm ci`, `npx anneal` and `npm start` use the Node.js that the project pins'
    : 'install a newer Node.js, and put it first on the PATH'
  process.stderr.write(
    `anneal: Node.js 22.18 or later is needed, this is ${process.version}; ${advice}\n`
  )
  process.exit(1)
}

// Process 1 of a container ignores signals that have no handler.
if (process.pid === 1) {
  for (const [signal, code] of Object.entries({ SIGTERM: 143, SIGINT: 130 })) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(code)
    })
  }
}

// SIGHUP asks a node to reload. It must not end one that has yet to install its handler.
if (process.argv[2] === 'start') process.on('SIGHUP', () => {})

/** Loads the bundle, which is the only form in which the program runs. A checkout first rebuilds it if a source has changed. */
async function load() {
  const { enableCompileCache, setSourceMapsSupport } = await import('node:module')
  const { isMainThread } = await import('node:worker_threads')
  if (isCheckout) {
    enableCompileCache(`${import.meta.dirname}/../node_modules/.cache/compiled`)
    if (isMainThread) (await import('../deploy/refresh-bundle.js')).refreshBundle()
  }
  // An installed package lies below node_modules.
  setSourceMapsSupport(true, { nodeModules: true })
  return import('../dist/server/main.js')
}

load().then(
  (cli) => cli.main(process.argv.slice(2)),
  (error) => {
    const advice = isCheckout
      ? 'run `npm ci` in the checkout to install the dependencies'
      : 'the installation may be incomplete; install Anneal again'
    process.stderr.write(
      `anneal: the program cannot be loaded: ${error.stack}\nanneal: ${advice}\n`
    )
    process.exitCode = 1
  }
)
