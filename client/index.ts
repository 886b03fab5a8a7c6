export type * from './admin-types.ts'
export { AnnealClient, type AnnealClientOptions } from './client.ts'
export { AnnealClientError, type Problem } from './client-error.ts'
export type * from './types.ts'
