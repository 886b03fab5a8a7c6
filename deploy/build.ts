import { bundleServer } from './bundle.ts'
import { root } from './release/manifest.ts'

// Creates `dist`, which `bin/anneal.js` runs. `npm pack` calls this program.
await bundleServer(root)
