import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'

/** Returns the local ports of the IPv4 TCP sockets that a process of this user has open. */
export function portsOwnedBy(pid: number): Set<number> {
  return new Set(process.platform === 'linux' ? fromProcFs(pid) : fromLsof(pid))
}

function fromProcFs(pid: number): number[] {
  const files = openFilesOf(pid)
  return readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .flatMap((line) => {
      const columns = line.trim().split(/\s+/)
      const [, localAddress = ''] = columns
      const inode = columns[9]
      if (!files.has(`socket:[${inode}]`)) return []
      return Number.parseInt(localAddress.split(':')[1] ?? '', 16)
    })
}

function openFilesOf(pid: number): Set<string> {
  const folder = `/proc/${pid}/fd`
  const files = new Set<string>()
  for (const descriptor of orNone(() => readdirSync(folder)))
    for (const file of orNone(() => [readlinkSync(`${folder}/${descriptor}`)])) files.add(file)
  return files
}

/** A process may end, or close a file, at any time. */
function orNone(read: () => string[]): string[] {
  try {
    return read()
  } catch {
    return []
  }
}

function fromLsof(pid: number): number[] {
  const args = ['-nP', '-a', '-p', String(pid), '-i4TCP', '-Fn']
  const { stdout } = spawnSync('lsof', args, { encoding: 'utf8' })
  // Each socket has a line such as n127.0.0.1:50312->127.0.0.1:9801.
  return [...(stdout ?? '').matchAll(/^n[^:]*:(\d+)/gm)].map(([, port]) => Number(port))
}
