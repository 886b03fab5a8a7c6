import { loadConfig } from '@smithy/core/config'
import type { S3Access } from './s3-access.ts'

/** Fills in the region and the addressing style from the AWS profile of this process, where the access names none. */
export async function withProfile<Access extends S3Access>(access: Access): Promise<Access> {
  // The SDK's own search for a region would end at the metadata service, and wait for it on any machine outside Amazon.
  const [region, style] = await Promise.all([ofProfile('region'), ofProfile('s3.addressing_style')])
  return {
    ...(region && { region }),
    ...((style === 'path' || style === 'virtual') && { pathStyle: style === 'path' }),
    ...access
  }
}

function ofProfile(name: string): Promise<string> {
  const selectors = {
    environmentVariableSelector: () => undefined,
    configFileSelector: (profile: Readonly<Record<string, string | undefined>>) => profile[name],
    default: ''
  }
  return loadConfig(selectors, { ignoreCache: true })()
}
