import { isAbsolute, resolve } from 'node:path'
import { AnnealError } from '../../core/errors.ts'
import { DirectoryTarget } from './directory.ts'
import { S3Target } from './s3.ts'
import { checkS3Access, type S3Access } from './s3-access.ts'
import type { Target } from './target.ts'

/**
 * Opens a directory or S3 target. Errors: `bad_parameter`. The messages do not quote the name, which may contain
 * credentials.
 */
export function openTarget(name: string, access: S3Access | null, signal: AbortSignal): Target {
  if (isAbsolute(name) && !name.includes('\0')) return new DirectoryTarget(resolve(name))
  const [, bucket, prefix = ''] = /^s3:\/\/(\w[\w.-]*)(\/[^?#@]*)?$/.exec(name) ?? []
  const segments = prefix.split('/').filter((segment) => segment !== '')
  if (bucket === undefined || !name.isWellFormed() || segments.some((one) => /^\.\.?$/.test(one))) {
    const message = 'the target must be an absolute path or s3://bucket/prefix, without credentials'
    throw new AnnealError('bad_parameter', message)
  }
  if (access === null) {
    const message =
      'an S3 target needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the command or for the node'
    throw new AnnealError('bad_parameter', message)
  }
  checkS3Access(access)
  return new S3Target(bucket, segments, access, signal)
}
