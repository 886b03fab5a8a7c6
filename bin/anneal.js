#!/usr/bin/env node
// Whatever Node is installed reads this file, so it keeps to a syntax that old ones parse: everything newer waits
// behind the version check.

const [major, minor] = process.versions.node.split('.').map(Number)
if (major < 22 || (major === 22 && minor < 18)) {
  process.stderr.write(
    `anneal: Node.js 22.18 or later is needed, this is ${process.version}; ` +
      'after `npm ci`, `npx anneal` and `npm start` use the Node.js that the project pins\n'
  )
  process.exit(1)
}

// The C library reads these when a process begins, as V8 does its flags, so a node has to begin anew for them. Without the first
// two it keeps up to 100 MiB more: what each of its threads has freed is only for that thread, and what large values took is never
// given back. With the third, large blocks such as the row cache are in pages of 2 MiB, where Linux allows it.
const allocation = {
  MALLOC_ARENA_MAX: '2',
  MALLOC_MMAP_THRESHOLD_: '131072',
  GLIBC_TUNABLES: 'glibc.malloc.hugetlb=1'
}
// Maglev compiles for programs that run for seconds. Where it has been first, a node takes up to a tenth more of the processors.
const flag = '--no-maglev'
const isAsWanted = () =>
  process.execArgv.includes(flag) &&
  Object.keys(allocation).every((name) => process.env[name] !== undefined)
if (process.argv[2] === 'start' && process.platform === 'linux' && !isAsWanted()) {
  const args = [process.execPath, flag, ...process.execArgv, ...process.argv.slice(1)]
  process.execve(process.execPath, args, { ...allocation, ...process.env })
}

// Process 1 of a container ignores signals that nobody waits for, and until the program is loaded nobody does.
if (process.pid === 1) {
  for (const [signal, code] of [
    ['SIGTERM', 143],
    ['SIGINT', 130]
  ]) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(code)
    })
  }
}

// Node does not strip types below node_modules: an installed package runs what was compiled for it.
const isInstalled = import.meta.url.includes('/node_modules/')
const program = isInstalled ? '../dist/server/main.js' : '../cli/main.ts'

import(program).then(
  (cli) => cli.main(process.argv.slice(2)),
  (error) => {
    const isIncomplete = error.code === 'ERR_MODULE_NOT_FOUND' && !isInstalled
    const advice = isIncomplete
      ? '\nanneal: if the dependencies are not installed, run `npm ci`'
      : ''
    process.stderr.write(`anneal: the program cannot be loaded: ${error.stack}${advice}\n`)
    process.exitCode = 1
  }
)
