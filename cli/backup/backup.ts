import { InvalidArgumentError } from 'commander'
import { keepPattern, keepWords } from '../../backup/create/retention-rule.ts'
import { addCommand, type CliCommand } from '../common/command.ts'
import { rateOption, reviveOption } from '../common/options.ts'
import {
  runBackupCancel,
  runBackupCreate,
  runBackupList,
  runBackupRestore,
  runBackupVerify
} from './actions.ts'

const aboutTarget =
  "The target is a directory on the node's machine, or s3://bucket/prefix. S3 credentials come from the AWS_* variables of this command, or else from those of the node."
const aboutUnencrypted = 'read backups that were made without a key, although there is one'
const aboutLocal = 'If no node answers, or with --local, this command reads the target itself.'

export function registerBackup(program: CliCommand): void {
  const backup = addCommand(program, 'backup', {
    summary: 'back up the cluster while it serves, and restore it',
    details: aboutTarget,
    examples: [
      'backup create /var/backups/anneal',
      'backup restore s3://backups/shop --bucket carts'
    ]
  })
  // These commands never fail over, because a directory target would then be on another machine.
  const scope = { usesOnlyGivenNodes: true }
  createCommand(backup).clusterAction(runBackupCreate, scope)
  listCommand(backup).clusterAction(runBackupList, scope)
  verifyCommand(backup).clusterAction(runBackupVerify, scope)
  restoreCommand(backup).clusterAction(runBackupRestore, scope)
  addCommand(backup, 'cancel', {
    summary: 'stop the backups, checks and restores that run on a node',
    examples: ['backup cancel --node http://10.0.0.7:8801']
  }).clusterAction(runBackupCancel, scope)
}

function createCommand(backup: CliCommand): CliCommand {
  const command = addCommand(backup, 'create', {
    summary: 'write a backup',
    details: `The backup holds every write that was acknowledged before it began. The node sends each Merkle leaf that the target lacks, whole. In a large cluster in use nearly all leaves change, so every backup is a full one: set --keep, or take snapshots of the volumes instead. The command names the buckets in which the backup may hold a part of an atomic write.\n\n${aboutTarget}`,
    examples: [
      'backup create /var/backups/anneal',
      'backup create s3://backups/shop --keep 7d,4w --key-file backup.key'
    ]
  })
    .option('--keep <rule>', 'delete older backups except these, such as 7d,4w', keepRule)
    .option('--full', 'send all rows again')
    .option('--unencrypted', 'write a plain backup, although the cluster encrypts its backups')
    .option('--verify', 'read the new files back before older backups are deleted')
    .option(
      '--allow-incomplete',
      'if needed nodes are down, save the rest; the exit code is still 1'
    )
    .option('--start-afresh', 'accept a target from which the earlier backups have vanished')
  return addJobOptions(command)
}

function listCommand(backup: CliCommand): CliCommand {
  const command = addCommand(backup, 'list', {
    summary: 'list the backups in a target',
    details: `${aboutLocal} The exit code is 1 if a backup is known to be damaged.`,
    examples: ['backup list /var/backups/anneal']
  })
    .option('--local', 'do not ask a node')
    .option('--unencrypted', aboutUnencrypted)
  return addTarget(command)
}

function verifyCommand(backup: CliCommand): CliCommand {
  const command = addCommand(backup, 'verify', {
    summary: 'read backups back and check them',
    details: `${aboutLocal} The exit code is 1 if a file is damaged or missing, or the newest backup is incomplete.`,
    examples: ['backup verify /var/backups/anneal', 'backup verify s3://backups/shop --local']
  })
    .option('--backup <id>', 'check only the backup with this id or number')
    .option('--local', 'do not ask a node')
    .option('--unencrypted', aboutUnencrypted)
  return addJobOptions(command)
}

function restoreCommand(backup: CliCommand): CliCommand {
  const command = addCommand(backup, 'restore', {
    summary: 'write the values of a backup into the cluster',
    details:
      'The command first checks what it will read for damage, and against the limits of the cluster. Values replace what their keys hold now, so the command asks first if the buckets have keys. Other keys stay. A bucket that is in use keeps its properties. All members that can read the target share the work. One restore runs at a time. After a crash, it continues when you run the command again; after a cancel, it begins anew.',
    examples: [
      'backup restore /var/backups/anneal --dry-run',
      'backup restore /var/backups/anneal --bucket carts --key alice',
      'backup restore s3://backups/shop --bucket carts --into carts-yesterday --backup 41'
    ]
  })
    .option('--backup <id>', 'the id or number of the backup (default: the newest)')
    .option('--bucket <name>', 'restore only this bucket')
    .option('--key <name>', 'restore only this key; needs --bucket')
    .option('--prefix <text>', 'restore only the keys that start with this text')
    .option('--into <name>', 'write to this bucket instead; needs --bucket')
    .option('--if-absent', 'skip the keys that already have a value')
    .option('--dry-run', 'check and count, but write nothing')
    .option('--skip-damaged', 'skip what is damaged or exceeds the limits, and restore the rest')
    .option('--allow-incomplete', 'restore a backup that may lack acknowledged writes')
    .option('--allow-torn', 'restore a backup that may hold only a part of an atomic write')
    .option('--properties', 'also restore the properties of buckets that are in use')
    .option('--start-afresh', 'do not skip what an interrupted restore has finished')
    .option('-y, --yes', 'do not ask')
    .addOption(reviveOption())
    .option('--unencrypted', aboutUnencrypted)
  return addJobOptions(command)
}

function addTarget(command: CliCommand): CliCommand {
  return command
    .argument('[target]', "a directory or s3://bucket/prefix (default: the node's backup.target)")
    .option(
      '--key-file <file>',
      "the encryption key (default: ANNEAL_BACKUP__KEY_FILE, ANNEAL_BACKUP__KEY, or the node's backup.key)"
    )
}

function addJobOptions(command: CliCommand): CliCommand {
  return addTarget(command)
    .addOption(rateOption())
    .option('--watch', 'show progress on stderr if stdout is not a terminal')
}

function keepRule(text: string): string {
  if (new RegExp(keepPattern).test(text)) return text
  throw new InvalidArgumentError(`It takes ${keepWords}.`)
}
