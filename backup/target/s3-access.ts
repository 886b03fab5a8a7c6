import { AnnealError, messageOf } from '../../core/errors.ts'

/** How to reach an S3-compatible store. */
export interface S3Access {
  /** Without keys, the AWS SDK looks for the credentials of this process. A request must therefore always have them. */
  readonly accessKeyId?: string
  readonly secretAccessKey?: string
  readonly sessionToken?: string | undefined
  readonly region?: string | undefined
  /** Default: Amazon S3. */
  readonly endpoint?: string | undefined
  /** Whether the bucket is named in the path, and not in the host. Default: as the profile says, or else only with an `endpoint`. */
  readonly pathStyle?: boolean | undefined
  /** The PEM text of the authorities to trust. Default: the public ones. */
  readonly caBundle?: string | undefined
}

export type AwsVariables = Readonly<Record<string, string | undefined>>

/** The variables that name the store. The first one that is set counts. Other S3 tools use the last two. */
export const endpointVariables = [
  'AWS_ENDPOINT_URL_S3',
  'AWS_ENDPOINT_URL',
  'AWS_S3_ENDPOINT',
  'AWS_ENDPOINT'
]

/** Reads the usual `AWS_*` variables. Errors: `bad_parameter`. */
export function s3AccessOf(env: AwsVariables): S3Access {
  // A file of variables with the line ends of Windows leaves a carriage return in each.
  const read = (name: string) => env[name]?.trim()
  const accessKeyId = read('AWS_ACCESS_KEY_ID')
  const secretAccessKey = read('AWS_SECRET_ACCESS_KEY')
  const sessionToken = read('AWS_SESSION_TOKEN')
  const region = read('AWS_REGION') || read('AWS_DEFAULT_REGION')
  const endpoint = endpointVariables.map(read).find(Boolean)
  const pathStyle = read('AWS_S3_FORCE_PATH_STYLE')?.toLowerCase()
  if (pathStyle && pathStyle !== 'true' && pathStyle !== 'false')
    throw new AnnealError('bad_parameter', 'AWS_S3_FORCE_PATH_STYLE must be true or false')
  return {
    ...(accessKeyId &&
      secretAccessKey && { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) }),
    ...(region && { region }),
    ...(endpoint && { endpoint }),
    ...(pathStyle && { pathStyle: pathStyle === 'true' })
  }
}

/** Adds the file that `AWS_CA_BUNDLE` names, unless there is a bundle already. Errors: `bad_parameter`. */
export function withCaBundle(
  access: S3Access,
  env: AwsVariables,
  readFile: (path: string) => string
): S3Access {
  const path = env['AWS_CA_BUNDLE']
  if (!path || access.caBundle !== undefined) return access
  try {
    return { ...access, caBundle: readFile(path) }
  } catch (thrown) {
    throw new AnnealError(
      'bad_parameter',
      `the file that AWS_CA_BUNDLE names cannot be read: ${messageOf(thrown)}`
    )
  }
}

/**
 * Validates the S3 settings. Errors: `bad_parameter`. The messages quote no value, because any of them may be a
 * misplaced secret.
 */
export function checkS3Access({
  accessKeyId,
  sessionToken = '',
  region,
  endpoint,
  caBundle
}: S3Access): void {
  const refuse = (message: string): never => {
    throw new AnnealError('bad_parameter', message)
  }
  if (accessKeyId !== undefined && !/^[!-~]+$/.test(accessKeyId + sessionToken)) {
    refuse('AWS_ACCESS_KEY_ID or AWS_SESSION_TOKEN contains a space or a special character')
  }
  if (caBundle?.includes('-----END CERTIFICATE-----') === false) {
    refuse('the file that AWS_CA_BUNDLE names has no certificate in PEM format')
  }
  if (region !== undefined && !/^[\w-]{1,64}$/.test(region)) {
    refuse('AWS_REGION is not a region such as eu-west-1')
  }
  if (
    endpoint !== undefined &&
    !(/^https?:\/\/[^@?#]+$/.test(endpoint) && URL.canParse(endpoint))
  ) {
    refuse(
      'the endpoint in AWS_ENDPOINT_URL, AWS_ENDPOINT or the AWS profile must be a URL such as https://s3.example.com, without credentials'
    )
  }
}
