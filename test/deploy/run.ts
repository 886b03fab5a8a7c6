import { composeSuite } from './compose-suite.ts'
import { findPrerequisites } from './prerequisites.ts'

/**
 * `npm run suite -- compose`: builds the image and runs the cluster of docker-compose.yml for real, once with every Compose
 * that is installed. Not part of `npm test`, because it needs a Docker engine and the base image.
 */
const missingPrerequisitesCode = 2

const { compose, missing } = await findPrerequisites()
if (missing.length > 0) {
  console.error('NO TESTS RAN. Missing prerequisites:')
  for (const need of missing) console.error(`  - ${need}`)
  process.exitCode = missingPrerequisitesCode
} else {
  for (const { command, version } of compose) composeSuite(command, version)
}
