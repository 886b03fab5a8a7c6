/** What the examples share. Your application imports all but `connect` from 'anneal-client'. */
import { AnnealClient } from '../client/index.ts'

export {
  AnnealClient,
  AnnealClientError,
  type CrdtBucket,
  hasCode,
  retry,
  unchanged
} from '../client/index.ts'

/** Connects to the nodes of `npm start`, or to the comma-separated URLs in ANNEAL_NODE. */
export function connect(): AnnealClient {
  const local = 'http://127.0.0.1:8801,http://127.0.0.1:8802,http://127.0.0.1:8803'
  return new AnnealClient({ nodes: (process.env['ANNEAL_NODE'] ?? local).split(',') })
}
