import { bundleServer } from './bundle.ts'
import { root } from './release/manifest.ts'

// `npm run build`: creates `dist`, which `bin/anneal.js` runs.
await bundleServer(root)
