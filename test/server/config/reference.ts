import { formatByteSize } from '../../../server/config/byte-size.ts'
import { configSchema } from '../../../server/config/schema.ts'
import { isDefinition, type SettingTree } from '../../../server/config/setting-kinds.ts'
import { type Setting, settings } from '../../../server/config/settings.ts'
import { markdownTable } from '../../support/markdown-table.ts'

/** The JSON Schema of the configuration file, for editors and other tools. */
export function publishedSchema(): string {
  const $schema = 'https://json-schema.org/draft/2020-12/schema'
  const title = 'Configuration of an Anneal node'
  return `${JSON.stringify({ $schema, ...groupSchema(configSchema), title }, null, 2)}\n`
}

function groupSchema(tree: SettingTree): object {
  const entries = Object.entries(tree).map(([key, entry]) => {
    if (!isDefinition(entry)) return [key, groupSchema(entry)]
    return [key, { ...entry.jsonSchema, default: entry.default, description: entry.description }]
  })
  return { type: 'object', properties: Object.fromEntries(entries), additionalProperties: false }
}

/** The table of all settings, as Markdown. */
export function settingsTable(): string {
  const rows = settings.map((setting) => [
    `\`${setting.path}\``,
    showDefault(setting),
    `\`${setting.variables[0] ?? ''}\``,
    setting.description,
    setting.allowed
  ])
  return markdownTable(['setting', 'default', 'variable', 'meaning', 'takes'], rows)
}

function showDefault(setting: Setting): string {
  const value = setting.default
  if (value === null || value === '' || (Array.isArray(value) && value.length === 0)) return 'none'
  if (setting.kind === 'bytes' && typeof value === 'number') return `\`${formatByteSize(value)}\``
  if (setting.kind === 'duration' && typeof value === 'number') {
    return value < 1000 ? `\`${value}\`` : `\`${value}\` (${showDuration(value)})`
  }
  return `\`${String(value)}\``
}

function showDuration(valueMs: number): string {
  const hours = valueMs / 3_600_000
  return Number.isInteger(hours) ? `${hours} h` : `${valueMs / 1000} s`
}

/** Puts `content` between the markers `<!-- NAME -->` and `<!-- end of NAME -->` of a page. */
export function replaceSection(page: string, section: string, content: string): string {
  const opening = `<!-- ${section} -->`
  const closing = `<!-- end of ${section} -->`
  const start = page.indexOf(opening)
  const end = page.indexOf(closing)
  if (start < 0 || end < start)
    throw new Error(`the page has no section between ${opening} and ${closing}`)
  return `${page.slice(0, start + opening.length)}\n\n${content}\n\n${page.slice(end)}`
}
