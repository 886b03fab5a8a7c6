import { extname } from 'node:path'

/**
 * A program in the same folder as the module with this `import.meta.url`, by its name without the extension. What is
 * published has all programs in one folder, with another extension.
 */
export function programBeside(moduleUrl: string, name: string): URL {
  return new URL(`./${name}${extname(moduleUrl)}`, moduleUrl)
}
