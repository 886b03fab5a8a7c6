import { tryCommand } from './container-command.ts'

const commands: readonly (readonly string[])[] = [['docker', 'compose'], ['docker-compose']]

export interface Prerequisites {
  /** The working Compose commands, such as `docker compose`, and their versions. */
  readonly compose: readonly { readonly command: readonly string[]; readonly version: string }[]
  /** Descriptions of the missing prerequisites. */
  readonly missing: readonly string[]
}

/** Looks for a running Docker engine and all installed versions of Compose. */
export async function findPrerequisites(): Promise<Prerequisites> {
  const missing: string[] = []
  const engine = await tryCommand(['docker', 'version', '--format', '{{.Server.Version}}'])
  if (engine.code === 127) {
    missing.push('the command `docker` (Debian: apt-get install docker.io)')
  } else if (engine.code !== 0) {
    missing.push(`a running Docker engine: ${engine.stderr.trim()}`)
  }
  const compose: { command: readonly string[]; version: string }[] = []
  for (const command of commands) {
    const { code, stdout } = await tryCommand([...command, 'version', '--short'])
    if (code === 0) compose.push({ command, version: stdout.trim() })
  }
  if (compose.length === 0) {
    missing.push('`docker compose` or docker-compose (Debian: apt-get install docker-compose)')
  }
  return { compose, missing }
}
