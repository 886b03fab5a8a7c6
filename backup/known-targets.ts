import type { Archive } from './format/archive.ts'
import { backupFailed } from './target/target.ts'

/** The latest backup that the cluster has written to a target. */
export interface KnownTarget {
  readonly backup: string
  readonly isEncrypted: boolean
}

/** What the cluster remembers of its targets, by name. All nodes share it, and it outlasts a restart. */
export interface KnownTargets {
  get(target: string): KnownTarget | null
  set(target: string, latest: KnownTarget): void
  /**
   * Whether a backup to this target must have a key: a node has had one, or a backup was encrypted. That does not hold for
   * a target that has got a plain backup since the first node had a key, because the operator has then chosen that.
   */
  expectsKey(target: string): boolean
}

/**
 * Refuses a target that has lost all the backups of this cluster. An unmounted share looks like an empty directory, and
 * new backups would go to the local disk while the alert stays silent.
 *
 * Errors: `backup_failed`.
 */
export function checkNotVanished(target: string, known: KnownTarget | null, backups: number): void {
  if (known === null || backups > 0) return
  throw backupFailed(
    `${target} has vanished: this cluster wrote backup ${known.backup} there, and this node finds none of its backups. Mount the share, or ask the node that has the directory. If the backups are permanently lost, run \`anneal backup create --start-afresh\``
  )
}

/**
 * Refuses a plain backup of a cluster that encrypts. The node with the key may be down, or the command may have lost its key.
 *
 * Errors: `backup_failed`.
 */
export function checkMayBePlain({ target }: Archive, targets: KnownTargets): void {
  if (!targets.expectsKey(target.name)) return
  throw backupFailed(
    'this cluster encrypts its backups, and this node has no backup.key, so no backup was made. Give the key with --key-file, or ask a node that has it. For a backup that anyone can read, run `anneal backup create --unencrypted`'
  )
}

/**
 * Refuses to use an encrypted target without a key. The files cannot tell that the key was forgotten: an attacker may
 * have replaced them with plain ones.
 *
 * Errors: `backup_failed`.
 */
export function checkHasKey({ target, envelope }: Archive, known: KnownTarget | null): void {
  if (known?.isEncrypted !== true || envelope.isEncrypted) return
  throw backupFailed(
    `this cluster wrote backup ${known.backup} to ${target.name}, and it is encrypted; give its key with --key-file`
  )
}
