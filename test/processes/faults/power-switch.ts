import { rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runCommand } from '../../support/run-command.ts'

const diskBytes = 128 * 1024 * 1024
const attempts = 40

/** EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, of the kernel's fs/ext4/ext4.h. */
const shutDown = `
import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack("I", 2))
`

/**
 * An ext4 file system on a loop device, with a simulated power cut. After ext4's shutdown call no data or journal
 * reaches the device, and writes fail. Mounting it again replays the journal.
 */
export class PowerSwitch {
  readonly #image: string
  readonly #directory: string
  /** A power cut has lost the file that `off` writes without a sync. That shows that the switch works. */
  hasLostUnsynced = false

  private constructor(image: string, directory: string) {
    this.#image = image
    this.#directory = directory
  }

  /** Mounts a new file system on `directory`. */
  static async create(image: string, directory: string): Promise<PowerSwitch> {
    writeFileSync(image, '')
    truncateSync(image, diskBytes)
    await runCommand('mkfs.ext4', '-q', '-F', image)
    const power = new PowerSwitch(image, directory)
    await power.on()
    return power
  }

  async off(): Promise<void> {
    writeFileSync(join(this.#directory, 'unsynced'), 'unsynced')
    await runCommand('python3', '-c', shutDown, this.#directory)
  }

  /** Remounts the file system as it was at the power cut. All files must be closed. */
  async recover(): Promise<void> {
    await this.remove()
    await this.on()
    const unsynced = join(this.#directory, 'unsynced')
    this.hasLostUnsynced ||= !statSync(unsynced, { throwIfNoEntry: false })?.size
    rmSync(unsynced, { force: true })
  }

  async on(): Promise<void> {
    await runCommand('mount', '-o', 'loop', this.#image, this.#directory)
  }

  /** A process that was killed may hold the file system for another moment. */
  async remove(): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await runCommand('umount', this.#directory)
        return
      } catch (error) {
        if (attempt === attempts) throw error
      }
    }
  }
}
