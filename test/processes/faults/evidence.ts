import type { ServerProcess } from '../harness/server-process.ts'
import { bucket } from './oracle.ts'

const linesShown = 6
const telling = /damage|quarantin|incarnation|behind|refus/i

/** Describes each node's row and quarantine for a key, and its recent log lines about the disk. */
export async function evidenceOf(nodes: readonly ServerProcess[], key: string): Promise<string> {
  const path = `/admin/keys/${bucket}/${encodeURIComponent(key)}?local=true`
  const lines: string[] = [`${key}, as each node has it now:`]
  for (const node of nodes) {
    lines.push(`      ${node.id} ${await textOf(node, path)}`)
    const quarantined = await textOf(node, '/admin/quarantine')
    if (quarantined.includes(JSON.stringify(key))) lines.push(`      quarantined: ${quarantined}`)
    const said = node.log.filter(({ msg }) => telling.test(msg)).slice(-linesShown)
    for (const line of said) lines.push(`      ${JSON.stringify(line)}`)
  }
  return lines.join('\n')
}

async function textOf(node: ServerProcess, path: string): Promise<string> {
  try {
    return await (await fetch(`${node.url}${path}`)).text()
  } catch (error) {
    return String(error)
  }
}
