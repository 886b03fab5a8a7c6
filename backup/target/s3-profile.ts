import { loadConfig } from '@smithy/core/config'
import type { S3Access } from './s3-access.ts'

type Section = Readonly<Record<string, string | undefined>>
type Selector = (profile: Section, file?: Readonly<Record<string, Section>>) => string | undefined

/** Fills in the region, the endpoint and the addressing style from the AWS profile of this process, where the access has no such field. */
export async function withProfile<Access extends S3Access>(access: Access): Promise<Access> {
  // The SDK's own search for a region would end at the metadata service, and wait for it on any machine outside Amazon.
  const [region, style, endpoint] = await Promise.all([
    ofProfile((profile) => profile['region']),
    ofProfile((profile) => profile['s3.addressing_style']),
    ofProfile(endpointIn)
  ])
  return {
    ...(region && { region }),
    ...(endpoint && { endpoint }),
    ...((style === 'path' || style === 'virtual') && { pathStyle: style === 'path' }),
    ...access
  }
}

const endpointIn: Selector = (profile, file) =>
  file?.[`services.${profile['services']}`]?.['s3.endpoint_url'] ??
  profile['s3.endpoint_url'] ??
  profile['endpoint_url']

function ofProfile(configFileSelector: Selector): Promise<string> {
  const selectors = {
    environmentVariableSelector: () => undefined,
    configFileSelector,
    default: ''
  }
  return loadConfig(selectors, { ignoreCache: true })()
}
