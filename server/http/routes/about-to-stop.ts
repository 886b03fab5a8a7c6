import { Type } from 'typebox'
import { jsonResponse, yesOrNo } from '../../../core/schema-parts.ts'
import type { StatusApi } from '../../api/status-api.ts'
import type { App, HttpContext } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const answer = jsonResponse(
  'What the status now shows',
  Type.Object(
    { aboutToStop: yesOrNo('Whether the stop is announced') },
    { title: 'StopAnnouncement' }
  )
)
const announce = adminRoute('Announce for a minute that this node is about to stop', answer)
const withdraw = adminRoute('Withdraw the announcement of a stop', answer)

/** `/admin/about-to-stop`. Supervisors that stop nodes at the same time learn of each other through it. */
export function registerAboutToStopRoutes(
  app: App,
  { host }: HttpContext,
  status: StatusApi
): void {
  const tell = host.share('announceStop', (aboutToStop: boolean) => {
    status.announceStop(aboutToStop)
    return { aboutToStop }
  })
  app.post('/admin/about-to-stop', announce, async ({ raw }) => (await tell(raw, true)).results[0])
  app.delete(
    '/admin/about-to-stop',
    withdraw,
    async ({ raw }) => (await tell(raw, false)).results[0]
  )
}
