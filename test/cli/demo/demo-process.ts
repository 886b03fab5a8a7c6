import type { ChildProcess } from 'node:child_process'

const startTimeoutMs = 120_000

/** Returns stdout up to and including the matching line. Rejects if the process ends first. */
export function printed(child: ChildProcess, wanted: RegExp): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = ''
    let errors = ''
    const timer = setTimeout(
      () => reject(new Error(`no ${wanted} in: ${text}${errors}`)),
      startTimeoutMs
    )
    child.stderr?.on('data', (chunk: Buffer) => {
      errors += chunk.toString()
    })
    child.stdout?.on('data', (chunk: Buffer) => {
      text += chunk.toString()
      if (!wanted.test(text)) return
      clearTimeout(timer)
      resolve(text)
    })
    child.once('close', () => {
      clearTimeout(timer)
      reject(new Error(`ended: ${text}${errors}`))
    })
  })
}
