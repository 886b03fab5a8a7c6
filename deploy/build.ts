import { join } from 'node:path'
import { bundleServer } from './bundle.ts'

// `npm run build`: creates `dist`, which `bin/anneal.js` runs.
await bundleServer(join(import.meta.dirname, '..'))
