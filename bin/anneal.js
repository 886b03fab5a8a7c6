#!/usr/bin/env node
// Old versions of Node.js must be able to parse this file, so that they reach the version check.

const [major, minor] = process.versions.node.split('.').map(Number)
if (major < 22 || (major === 22 && minor < 18)) {
  process.stderr.write(
    `anneal: Node.js 22.18 or later is needed, this is ${process.version}; ` +
      'after `npm ci`, `npx anneal` and `npm start` use the Node.js that the project pins\n'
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

// Node.js does not strip types below node_modules, so an installed package runs the bundle.
const isInstalled = import.meta.url.includes('/node_modules/')
if (!isInstalled) {
  // The cache spares a checkout from stripping the types again at every start.
  const cache = `${import.meta.dirname}/../node_modules/.cache/compiled`
  process.getBuiltinModule('module').enableCompileCache(cache)
}
import(isInstalled ? '../dist/server/main.js' : '../cli/main.ts').then(
  (cli) => cli.main(process.argv.slice(2)),
  (error) => {
    process.stderr.write(`anneal: the program cannot be loaded: ${error.stack}\n`)
    if (error.code === 'ERR_MODULE_NOT_FOUND' && !isInstalled) {
      process.stderr.write('anneal: if the dependencies are not installed, run `npm ci`\n')
    }
    process.exitCode = 1
  }
)
