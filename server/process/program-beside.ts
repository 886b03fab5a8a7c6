import { extname } from 'node:path'

/** Locates a program next to a module: `name.ts` in the sources, `name.js` in the bundle. */
export function programBeside(moduleUrl: string, name: string): URL {
  return new URL(`./${name}${extname(moduleUrl)}`, moduleUrl)
}
