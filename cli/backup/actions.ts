import { resolve } from 'node:path'
import type { ArchiveAccess } from '../../backup/open-archive.ts'
import {
  type AwsVariables,
  endpointVariables,
  type S3Access,
  s3AccessOf,
  withCaBundle
} from '../../backup/target/s3-access.ts'
import { hasCode } from '../../client/client-error.ts'
import type { BackupAccess, BackupListing, BackupRequests } from '../../client/index.ts'
import { messageOf } from '../../core/errors.ts'
import { idsOf } from '../../core/lists.ts'
import { isUnexpandedPath, unexpandedPathAdvice } from '../../core/typed-text.ts'
import { amount, names } from '../../core/wording.ts'
import { readSmallFile } from '../../server/config/small-file.ts'
import type { Invocation } from '../common/command.ts'
import { failedExit, usageExit } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { clientForJob } from '../common/poll-job.ts'
import { requireConfirmation } from '../common/require-confirmation.ts'
import { notify } from '../common/terminal.ts'
import { followBackupJob, type RunningBackupJob, startJobOnNode } from './backup-job.ts'
import { showListing } from './wording.ts'

interface BackupFlags {
  readonly keyFile?: string
  readonly unencrypted?: boolean
  readonly revive?: number
  readonly rate?: number
  readonly local?: boolean
  readonly watch?: boolean
  readonly yes?: boolean
}

const keyVariables = ['ANNEAL_BACKUP__KEY', 'ANNEAL_BACKUP__KEY_FILE']
const storeVariables = [
  ...endpointVariables,
  'AWS_PROFILE',
  'AWS_DEFAULT_PROFILE',
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY'
]

export async function runBackupCreate(
  call: Invocation<BackupFlags>,
  target?: string
): Promise<void> {
  if (call.options.unencrypted && call.options.keyFile !== undefined)
    throw usageExit('--unencrypted and --key-file cannot be used together')
  await followBackupJob(call, await startJobOnNode(call, 'create', await jobRequest(call, target)))
}

export async function runBackupRestore(
  call: Invocation<BackupFlags & BackupRequests['restore']>,
  target?: string
): Promise<void> {
  const { into, bucket, key } = call.options
  if ((into ?? key) !== undefined && bucket === undefined) {
    const flag = into === undefined ? '--key' : '--into'
    throw usageExit(`${flag} needs --bucket, the one bucket to restore`)
  }
  const request = await jobRequest(call, target)
  await confirmRestore(call)
  const body = { ...request, key, encryptionKey: request.key }
  await followBackupJob(call, await startJobOnNode(call, 'restore', body))
}

/** Asks before a restore that may replace values. Only the job knows the buckets of the backup, so all that the flags allow count. */
async function confirmRestore(
  call: Invocation<BackupFlags & BackupRequests['restore']>
): Promise<void> {
  const { client, options, terminal } = call
  const { yes, dryRun, ifAbsent, key, prefix } = options
  if (yes || dryRun || ifAbsent) return
  const named = options.into ?? options.bucket
  const hasKeys = async (bucket: string) => {
    if (key !== undefined) return (await client.head(bucket, key)).kind !== 'missing'
    return !(await client.keys(bucket, { prefix, limit: 1 }).next()).done
  }
  const used =
    named === undefined
      ? (await client.buckets()).flatMap(({ bucket, keys }) => (keys > 0 ? bucket : []))
      : (await hasKeys(named))
        ? [named]
        : []
  if (used.length === 0) return
  const buckets = `${used.length === 1 ? 'bucket' : 'the buckets'} ${printable(names(used))}`
  const values = `${key === undefined ? 'the values' : `the value of ${printable(key)}`} in ${buckets}`
  await requireConfirmation(
    terminal,
    `Replace ${values} with what the backup has?`,
    `nothing was restored, because the backup may replace ${values}`
  )
}

export async function runBackupVerify(
  call: Invocation<BackupFlags>,
  target?: string
): Promise<void> {
  const request = await jobRequest(call, target)
  const here = async (access: ArchiveAccess): Promise<RunningBackupJob> => {
    const { verifyHere } = await import('../../backup/without-node.ts')
    const job = verifyHere({ ...request, ...access })
    return { status: async () => job.status(), cancel: async () => job.cancel('it was cancelled') }
  }
  await followBackupJob(
    call,
    await onNodeOrHere(call, request, () => startJobOnNode(call, 'verify', request), here)
  )
}

export async function runBackupList(call: Invocation<BackupFlags>, target?: string): Promise<void> {
  const access = await accessOf(call, target)
  const listing = await onNodeOrHere<BackupListing>(
    call,
    access,
    () => call.client.listBackups(access),
    async (given) => (await import('../../backup/without-node.ts')).listHere(given)
  )
  await call.print(listing, (paint) => showListing(listing, paint))
  const { problems, backups } = listing
  if (problems.length > 0) throw failedExit(problems.map(printable).join('\n'))
  if (backups.some(({ badPacks }) => badPacks.length > 0)) {
    throw failedExit('packs are missing or damaged; `anneal backup verify` names them')
  }
}

export async function runBackupCancel(call: Invocation): Promise<void> {
  const { print, terminal } = call
  const client = clientForJob(call, call.client)
  const running = (await client.backupJobs()).filter(({ state }) => state === 'running')
  for (const { id } of running) await client.cancelBackupJob(id)
  const cancelled = idsOf(running)
  await print({ cancelled }, () => `cancelled ${amount(cancelled.length, 'job')}\n`)
  if (cancelled.length > 0) return
  notify(
    terminal,
    'no job runs on this node; --node names another one. A restore that a crash has ended needs no cancel, but the next one continues it, unless it has --start-afresh'
  )
}

/**
 * Runs a backup command on a node, or in this process if no node answers. Backups must stay readable when the cluster
 * is gone.
 */
async function onNodeOrHere<T>(
  { options, terminal }: Invocation<BackupFlags>,
  { target, key }: BackupAccess,
  remote: () => Promise<T>,
  here: (access: ArchiveAccess) => Promise<T>
): Promise<T> {
  if (!options.local) {
    try {
      return await remote()
    } catch (thrown) {
      if (!hasCode(thrown, 'unreachable') || target === undefined) throw thrown
      terminal.err('no node answers, so this command reads the target itself\n')
    }
  }
  if (target === undefined) throw usageExit('--local needs a target')
  const s3 = target.startsWith('s3:') ? await s3AccessHere(terminal.env) : undefined
  return here({ target, key, s3 })
}

/** Builds the body of a request. The options that are not named here have the names of its fields. */
async function jobRequest(call: Invocation<BackupFlags>, target: string | undefined) {
  const { node, json, keyFile, local, watch, yes, rate, revive, ...fields } = call.options
  return {
    ...fields,
    ...(await accessOf(call, target)),
    maxBytesPerSecond: rate,
    reviveSeconds: revive
  }
}

async function accessOf(
  { options, terminal }: Invocation<BackupFlags>,
  target: string | undefined
): Promise<BackupAccess> {
  // A target such as `s3:backups` or `host:/backups` must not become a directory, so the node gets it unchanged and refuses it.
  const isUrl = target !== undefined && /^[\w@.+-]+:/.test(target)
  if (target !== undefined && isUnexpandedPath(target))
    throw usageExit(`the target is not a path: ${unexpandedPathAdvice}`)
  const s3 = isUrl ? await s3AccessHere(terminal.env) : {}
  const { accessKeyId, secretAccessKey } = s3
  const hasKeys = accessKeyId && secretAccessKey
  if (isUrl && !hasKeys && !options.local) checkNamesNoStore(terminal.env, s3)
  return {
    target: target === undefined || isUrl ? target : resolve(target),
    key: options.unencrypted ? undefined : keyOf(options, terminal.env),
    unencrypted: options.unencrypted,
    s3: hasKeys ? { ...s3, accessKeyId, secretAccessKey } : undefined
  }
}

/**
 * Refuses variables that choose a store or an account, if the node cannot get them. Without both keys it would use its own
 * store, and it never sends its own credentials to the endpoint of a request.
 */
function checkNamesNoStore(env: AwsVariables, { endpoint }: S3Access): void {
  const given = storeVariables.filter((name) => env[name])
  if (given.length === 0 && endpoint !== undefined) given.push('an endpoint in its AWS profile')
  if (given.length === 0) return
  throw usageExit(
    `this shell has ${names(given)}, but the node would use its own S3 store, because it gets these settings only together with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Set both, or unset the others to use the store of the node. \`list\` and \`verify\` also take --local`
  )
}

/** Returns the key that the flag or a variable gives. A user who has set a variable expects encryption. */
function keyOf({ keyFile }: BackupFlags, env: AwsVariables): string | undefined {
  const misspelt = Object.keys(env).find(
    (name) => /^ANNEAL_BACKUP_+KEY/i.test(name) && !keyVariables.includes(name)
  )
  if (misspelt !== undefined)
    throw usageExit(
      `${misspelt} is unknown: did you mean ANNEAL_BACKUP__KEY_FILE or ANNEAL_BACKUP__KEY?`
    )
  const { ANNEAL_BACKUP__KEY: text, ANNEAL_BACKUP__KEY_FILE: path } = env
  if (keyFile === undefined && text !== undefined && path !== undefined)
    throw usageExit('ANNEAL_BACKUP__KEY and ANNEAL_BACKUP__KEY_FILE are both set: unset one')
  const file = keyFile ?? path
  if (file === '') throw usageExit('ANNEAL_BACKUP__KEY_FILE is empty: name a file, or unset it')
  const key = file === undefined ? text : readKey(file)
  if (key === '') throw usageExit('the backup key is empty')
  return key
}

async function s3AccessHere(env: AwsVariables): Promise<S3Access> {
  const { withProfile } = await import('../../backup/target/s3-profile.ts')
  return withProfile(withCaBundle(s3AccessOf(env), env, readFile))
}

function readFile(path: string): string {
  return readSmallFile(path, 'regularOrPipe')
}

/** Reads the backup key from a file, without the newline that editors and `echo` append. */
function readKey(file: string): string {
  try {
    return readFile(file).replace(/\r?\n$/, '')
  } catch (thrown) {
    throw usageExit(`cannot read the key file: ${messageOf(thrown)}`)
  }
}
