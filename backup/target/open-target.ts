import { isAbsolute, resolve } from 'node:path'
import { AnnealError } from '../../core/errors.ts'
import { DirectoryTarget } from './directory-target.ts'
import { checkS3Access, type S3Access } from './s3-access.ts'
import type { Target } from './target.ts'

/**
 * Opens a directory or S3 target. Errors: `bad_parameter`. The messages do not quote the name, which may contain
 * credentials.
 */
export function openTarget(name: string, access: S3Access, signal: AbortSignal): Target {
  if (isAbsolute(name) && !name.includes('\0')) return new DirectoryTarget(resolve(name))
  const [, bucket, prefix = ''] = /^s3:\/\/(\w[\w.-]*)(\/[^?#@]*)?$/.exec(name) ?? []
  const segments = prefix.split('/').filter((segment) => segment !== '')
  if (bucket === undefined || !name.isWellFormed() || segments.some((one) => /^\.\.?$/.test(one))) {
    const message = 'the target must be an absolute path or s3://bucket/prefix, without credentials'
    throw new AnnealError('bad_parameter', message)
  }
  checkS3Access(access)
  // The AWS SDK is large, so only a process that uses S3 loads it.
  let loaded: Target | null = null
  const loading = import('./s3-target.ts').then(async ({ S3Target }) => {
    const { withProfile } = await import('./s3-profile.ts')
    loaded = new S3Target(bucket, segments, await withProfile(access), signal)
    return loaded
  })
  // Each call reports a failure. There may be no call.
  loading.catch(() => {})
  return {
    name: `s3://${[bucket, ...segments].join('/')}`,
    get keepsDeleted() {
      return loaded?.keepsDeleted === true
    },
    list: async (folder) => (await loading).list(folder),
    read: async (path, range) => (await loading).read(path, range),
    write: async (path, content) => (await loading).write(path, content),
    remove: async (path) => (await loading).remove(path)
  }
}
