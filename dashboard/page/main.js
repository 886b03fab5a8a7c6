/** @import { Snapshot } from '../event-schemas.ts' */

import { connectButtons } from './actions.js'
import { showActivity } from './activity.js'
import { followKeys, openBrowser } from './browser.js'
import { assignColours } from './colours.js'
import { follow } from './connection.js'
import { byId } from './elements.js'
import { showHistory } from './history.js'
import { showMap } from './map.js'
import { showNodes } from './nodes.js'
import { showLoad } from './plots.js'
import { signIn } from './session.js'
import { showStaging } from './staging.js'
import { showSummary } from './summary.js'

const views = ['overview', 'data', 'members']

/** @type {Snapshot | null} */
let current = null

function showView() {
  const name = views.find((view) => location.hash.split('?')[0] === `#${view}`) ?? 'overview'
  for (const view of views) {
    byId(`${view}-view`).hidden = view !== name
    byId(`${view}-tab`).ariaCurrent = view === name ? 'page' : null
  }
  document.body.dataset['view'] = name
  if (name === 'data') openBrowser()
  else followKeys()
}

await signIn()

connectButtons(() => current)
window.addEventListener('hashchange', showView)
showView()
// A link to #main would also change the view.
byId('skip').addEventListener('click', () => byId('main').focus())

follow((snapshot) => {
  current = snapshot
  assignColours(snapshot.nodes.map(({ id }) => id))
  showSummary(snapshot)
  showActivity(snapshot)
  showMap(snapshot)
  showNodes(snapshot)
  showHistory(snapshot)
  showStaging(snapshot)
  if (!byId('overview-view').hidden) void showLoad(snapshot)
})
