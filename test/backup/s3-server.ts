import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../processes/harness/free-ports.ts'

const help = spawnSync('rclone', ['serve', 's3', '--help'], { encoding: 'utf8' })

export const skipWithoutS3 = help.stdout?.includes('--auth-key')
  ? false
  : 'NOT TRIED: rclone 1.65 or later is not installed (conda-forge package rclone)'

/** Serves a directory with `rclone serve s3`, which checks signatures. It has one bucket, `backups`. */
export async function startS3(directory: string) {
  await mkdir(join(directory, 'backups'), { recursive: true })
  const [port] = await freePorts(1)
  const env = {
    AWS_ACCESS_KEY_ID: 'test-key',
    AWS_SECRET_ACCESS_KEY: 'secret+of/the-store',
    AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`
  }
  const key = `${env.AWS_ACCESS_KEY_ID},${env.AWS_SECRET_ACCESS_KEY}`
  const flags = ['--addr', `127.0.0.1:${port}`, '--auth-key', key, '--config', '']
  const child = spawn('rclone', ['serve', 's3', directory, ...flags], { stdio: 'ignore' })
  const ended = once(child, 'close')
  while (
    !(await fetch(env.AWS_ENDPOINT_URL).then(
      (answer) => answer.text().then(() => true),
      () => false
    ))
  ) {
    if (child.exitCode !== null) throw new Error(`rclone ended with ${child.exitCode}`)
    await sleep(50)
  }
  return {
    env,
    async stop(): Promise<void> {
      child.kill('SIGKILL')
      await ended
    }
  }
}
