/** Is preloaded into a node. Names that end in `.test` lead to 127.0.0.1, but get no answer while the file `DEAD_RESOLVER_FILE` exists. */
import dns from 'node:dns/promises'
import { existsSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

const { lookup } = dns

Object.assign(dns, {
  lookup: (name: string, options: object) => {
    if (!name.endsWith('.test')) return lookup(name, options)
    const isDead = existsSync(process.env['DEAD_RESOLVER_FILE'] ?? '')
    return isDead ? new Promise(() => {}) : lookup('127.0.0.1', options)
  }
})
syncBuiltinESMExports()
