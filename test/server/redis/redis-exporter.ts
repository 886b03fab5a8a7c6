import { spawn, spawnSync } from 'node:child_process'
import type { TestContext } from 'node:test'
import { freePorts } from '../../processes/harness/free-ports.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'

const program = 'prometheus-redis-exporter'

/** The reason to skip, or false. */
export const lacksExporter =
  spawnSync(program, ['--version']).error !== undefined &&
  `NOT TRIED: redis_exporter is not installed (Debian package ${program})`

/** Starts a redis_exporter for the node, which ends with the test, and returns the text of its metrics. */
export async function scrapeExporter(
  t: TestContext,
  node: ServerProcess,
  token: string
): Promise<string> {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const child = spawn(program, ['--web.listen-address', address], {
    env: { ...process.env, REDIS_ADDR: `redis://${node.settings.redis}`, REDIS_PASSWORD: token },
    stdio: 'ignore'
  })
  t.after(() => child.kill('SIGKILL'))
  let metrics = ''
  await node.until('is scraped', async () => {
    metrics = await fetch(`http://${address}/metrics`).then(
      (response) => response.text(),
      () => ''
    )
    return metrics !== ''
  })
  return metrics
}
