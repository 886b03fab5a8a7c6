import type { ServerResponse } from 'node:http'
import { Type } from 'typebox'
import { AnnealError, messageOf } from '../../../core/errors.ts'
import type { Log } from '../../../core/ports.ts'
import type { StorageApi } from '../../api/repair-api.ts'
import { cloneRequestSchema } from '../../api/repair-schemas.ts'
import { rootName } from '../../gateway/authenticator.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const contentType = 'application/octet-stream'
const files = {
  description: 'Files of the database, in a form that only the same release needs to read',
  content: { [contentType]: { schema: Type.String({ format: 'binary' }) } }
}
const round = adminRoute(
  'Send one round of files to `anneal clone`',
  { 200: files },
  ['conflict', 'not_ready', 'overloaded'],
  { body: cloneRequestSchema }
)

/** `/admin/clone`. It hands out the whole database, including the records of the tokens, so it needs the root token. */
export function registerCloneRoute(app: App, storage: StorageApi, log: Log): void {
  app.post('/admin/clone', round, async (request, reply) => {
    const { body, call, grant } = request
    request.audited = { subject: { receiver: body.receiver } }
    if (grant.name !== null && grant.name !== rootName)
      throw new AnnealError('forbidden', 'a clone copies all data of a node: use the root token')
    const { response } = call
    try {
      for await (const bytes of storage.cloneRound(body)) {
        call.checkAccess()
        if (!response.headersSent) {
          reply.hijack()
          call.writeHead(200, { 'content-type': contentType })
        }
        if (!(await write(response, bytes))) return
      }
      response.end()
    } catch (thrown) {
      if (!response.headersSent) throw thrown
      log.warn({ receiver: body.receiver, reason: messageOf(thrown) }, 'a round of a clone failed')
      response.destroy()
    }
  })
}

/** Resolves with true when the kernel has taken the bytes, and with false if the client has disconnected. */
function write(response: ServerResponse, bytes: Buffer): Promise<boolean> {
  if (response.destroyed) return Promise.resolve(false)
  return new Promise((resolve) => {
    const onClose = () => resolve(false)
    response.once('close', onClose).write(bytes, (error) => {
      response.off('close', onClose)
      resolve(!error)
    })
  })
}
