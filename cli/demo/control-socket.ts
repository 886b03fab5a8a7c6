import { once } from 'node:events'
import { lstatSync, mkdirSync, rmSync } from 'node:fs'
import { createConnection, createServer, type Socket } from 'node:net'
import { tmpdir, userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { CliExit, type ExitCode, exitFor, failedExit } from '../common/exit.ts'
import type { DemoCommand, RunCommand } from './demo-actions.ts'
import type { Say } from './demo-cluster.ts'

/** The demo answers a command with any number of lines, then `done` or `failed`. */
type Answer =
  | { readonly kind: 'line'; readonly text: string }
  | { readonly kind: 'done'; readonly result: object }
  | { readonly kind: 'failed'; readonly message: string; readonly exitCode: ExitCode }

/** Returns the path of the socket of the demo with this first HTTP port. Only its user can connect. */
export function controlPath(httpPort: number): string {
  return join(tmpdir(), `anneal-demo-${userInfo().uid}`, `${httpPort}.sock`)
}

/** Accepts one command per connection, as a JSON line. Returns a function that closes the socket. */
export async function listenForCommands(path: string, run: RunCommand): Promise<() => void> {
  const directory = dirname(path)
  mkdirSync(directory, { recursive: true, mode: 0o700 })
  const { uid, mode } = lstatSync(directory)
  if (uid !== process.getuid?.() || (mode & 0o077) !== 0) {
    throw new Error(`${directory} can be reached by other users; remove it`)
  }
  // This demo owns the ports, so an existing socket is left over from a killed one.
  rmSync(path, { force: true })
  const sockets = new Set<Socket>()
  const server = createServer((socket) => {
    sockets.add(socket)
    socket.on('close', () => sockets.delete(socket))
    // The command continues if the client disconnects.
    const ignore = (): void => {}
    socket.on('error', ignore)
    createInterface({ input: socket })
      .on('error', ignore)
      .once('line', (line) => void serve(socket, line, run))
  })
  await once(server.listen(path), 'listening')
  return () => {
    // This also removes the file.
    server.close()
    for (const socket of sockets) socket.destroy()
  }
}

async function serve(socket: Socket, line: string, run: RunCommand): Promise<void> {
  const send = (answer: Answer) => {
    if (socket.writable) socket.write(`${JSON.stringify(answer)}\n`)
  }
  try {
    // Only the same user can connect, so the input is trusted.
    const command = JSON.parse(line) as DemoCommand
    const result = await run(command, (text) => send({ kind: 'line', text }))
    send({ kind: 'done', result })
  } catch (thrown) {
    const { message, exitCode } = exitFor(thrown)
    send({ kind: 'failed', message, exitCode })
  }
  socket.end()
}

/** Runs a command on a running demo. Throws CliExit if there is no demo or the command fails. */
export async function sendCommand(path: string, command: DemoCommand, say: Say): Promise<object> {
  const socket = createConnection(path)
  await once(socket, 'connect').catch(() => {
    const advice = 'start one with `anneal demo`, or select another with --http-port'
    throw failedExit(`you have no demo running on that port; ${advice}`)
  })
  socket.on('error', () => {})
  socket.write(`${JSON.stringify(command)}\n`)
  for await (const line of createInterface({ input: socket })) {
    const answer = JSON.parse(line) as Answer
    if (answer.kind === 'line') say(answer.text)
    else {
      socket.destroy()
      if (answer.kind === 'done') return answer.result
      throw new CliExit(answer.exitCode, answer.message)
    }
  }
  throw failedExit('the demo ended before it answered')
}
