#!/usr/bin/env node
// Old versions of Node.js must be able to parse this file, so that they reach the version check.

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

/** Says why the program cannot run, and what helps in a checkout or in an installed package. */
async function fail(reason, inCheckout, inPackage) {
  process.stderr.write(`anneal: ${reason}${(await isCheckout()) ? inCheckout : inPackage}\n`)
  process.exitCode = 1
}

async function isCheckout() {
  const { existsSync } = await import('node:fs')
  return existsSync(new URL('../deploy/refresh-bundle.js', import.meta.url))
}

/** Loads the bundle, which is the only form in which the program runs. A checkout first rebuilds it if a source has changed. */
async function load() {
  const { enableCompileCache, setSourceMapsSupport } = await import('node:module')
  const { isMainThread } = await import('node:worker_threads')
  if (await isCheckout()) {
    enableCompileCache(`${import.meta.dirname}/../node_modules/.cache/compiled`)
    if (isMainThread) (await import('../deploy/refresh-bundle.js')).refreshBundle()
  }
  // An installed package lies below node_modules.
  setSourceMapsSupport(true, { nodeModules: true })
  return import('../dist/server/main.js')
}

// `zlib.crc32c` needs 26.14. A later major version is refused too, until the tests have run on it.
const [major, minor] = process.versions.node.split('.').map(Number)
if (major === 26 && minor >= 14) {
  load().then(
    (cli) => cli.main(process.argv.slice(2)),
    (error) =>
      fail(
        `the program cannot be loaded: ${error.stack}\nanneal: `,
        process.env.npm_config_global === 'true'
          ? 'a global install does not fetch the tools that build Anneal; run `npm pack --allow-git=all git+URL`, or `npm ci && npm pack` in a checkout, and install the file that it writes'
          : 'run `npm ci` in the checkout to install the dependencies',
        'the installation may be incomplete; install Anneal again'
      )
  )
} else {
  void fail(
    `Node.js 26.14 or a later 26 is needed, this is ${process.version}; `,
    'after `npm ci`, `npx anneal` and `npm start` use the Node.js that the project pins',
    'install it, and put it first on the PATH'
  )
}
