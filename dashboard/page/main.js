/** @import { StateEvent } from '../event-schemas.ts' */

import { connectButtons } from './actions.js'
import { showChange } from './change.js'
import { assignColours } from './colours.js'
import { follow } from './connection.js'
import { showHealth } from './health.js'
import './inspector.js'
import { showMembers } from './members.js'
import { breakPlots, showRequests } from './plots.js'
import { showRepair } from './repair.js'
import { showRing } from './ring.js'
import { signIn } from './session.js'
import { showStaging } from './staging.js'
import { showSummary } from './summary.js'

/** @type {StateEvent | null} */
let current = null

connectButtons(() => current)

await signIn()

follow({
  onSnapshot: (snapshot) => {
    const { state, ring, topology } = snapshot
    current = state
    assignColours(ring.nodes)
    showSummary(state)
    showRing(snapshot)
    showMembers(state)
    showStaging(snapshot)
    if (topology !== null) showChange(topology, state.at)
    showRequests(state)
    showRepair(state)
    showHealth(state, topology)
  },
  onLost: breakPlots
})
