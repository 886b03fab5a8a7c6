import { Type } from 'typebox'
import { jsonResponse, optionalFields, yesOrNo } from '../../../core/schema-parts.ts'
import type { RepairApi, StorageApi } from '../../api/repair-api.ts'
import { hintsSchema, treeSchema } from '../../api/repair-schemas.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const hints = jsonResponse('The hints stored on this node, by target', hintsSchema)
const list = adminRoute('Show the hint backlog', hints)
const flush = adminRoute('Deliver hints to reachable targets now; show the rest', hints)
const roots = jsonResponse('One tree per partition of this node', Type.Array(treeSchema))
const verify = yesOrNo('Recompute the trees from the rows; slow')
const trees = adminRoute('Show the Merkle trees', roots, ['not_ready'], {
  querystring: optionalFields({ verify })
})

/** `/admin/hints` and `/admin/trees`. */
export function registerHintAndTreeRoutes(app: App, repair: RepairApi, storage: StorageApi): void {
  app.get('/admin/hints', list, () => repair.hints())

  app.post('/admin/hints/flush', flush, async () => {
    await repair.flushHints()
    return repair.hints()
  })

  app.get('/admin/trees', trees, ({ query }) => storage.trees({ verify: query.verify === true }))
}
