import { Type } from 'typebox'
import { jsonResponse, optionalFields, yesOrNo } from '../../../core/schema-parts.ts'
import { hintsReport } from '../../../repair/hinted-handoff/hints-report.ts'
import { treesReport } from '../../../storage/merkle/trees-report.ts'
import type { Node } from '../../node/node.ts'
import type { App } from '../http-context.ts'
import { hintsSchema, treeSchema } from '../schemas/repair.ts'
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
export function registerHintAndTreeRoutes(app: App, node: Node): void {
  app.get('/admin/hints', list, () => hintsReport(node.handoff.store))

  app.post('/admin/hints/flush', flush, async () => {
    await node.handoff.delivery.flush()
    return hintsReport(node.handoff.store)
  })

  app.get('/admin/trees', trees, (request) => treesReport(node, request.query.verify === true))
}
