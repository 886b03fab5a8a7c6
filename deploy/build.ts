import { join } from 'node:path'
import { bundleServer } from './bundle.ts'

// `npm run build`: creates `dist`, the published form of the server.
await bundleServer(join(import.meta.dirname, '..'))
