import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import type { Page, Response } from 'playwright-core'
import type { AnnealClient } from '../../client/index.ts'
import { activate, untilText } from '../dashboard/browser.ts'
import {
  type Attempt,
  type Entrance,
  editedJson,
  everywhere,
  exceptDocuments,
  type Target
} from './cells.ts'

const isPut = (response: Response) => response.request().method() === 'PUT'

/** Works the page of data as a user would. */
export class KeyPage {
  readonly #page: Page
  readonly #url: string
  #lastStatus = 0

  constructor(page: Page, url: string) {
    this.#page = page
    this.#url = url
    page.on('response', (response) => {
      if (isPut(response)) this.#lastStatus = response.status()
    })
  }

  async open({ bucket, key }: Pick<Target, 'bucket' | 'key'>): Promise<void> {
    await this.#page.goto(`${this.#url}/#data?${new URLSearchParams({ bucket, key })}`)
    await untilText(this.#page, '#key-title', RegExp(`${RegExp.escape(`${bucket}/${key}`)}$`))
    await this.#page.locator('.value').first().waitFor()
  }

  /** Opens the editor, and types the text. Returns false if the page offers no editor. */
  async type(target: Pick<Target, 'bucket' | 'key'>, text: string): Promise<boolean> {
    await this.open(target)
    if ((await this.#page.locator('.value button:text("Edit")').count()) === 0) return false
    await activate(this.#page, '.value button:text("Edit")')
    await this.#page.fill('#edit-text', text)
    return true
  }

  /** Returns the status of the write, once the page has dealt with it. A wrong clock makes the client repeat a write. */
  async save(): Promise<number> {
    const answered = this.#page.waitForResponse(isPut)
    await this.#page.press('#edit-save', 'Enter')
    await answered
    await this.#page.locator('#edit-save[aria-disabled=true]').waitFor({ state: 'detached' })
    await this.#page.locator('#key-state :text("Reading")').waitFor({ state: 'detached' })
    return this.#lastStatus
  }

  async confirm(selector: string): Promise<void> {
    await activate(this.#page, selector)
    await this.#page.press('#confirm-go', 'Enter')
    await this.#page.locator('#confirm').waitFor({ state: 'hidden' })
  }
}

export function dashboardEntrance(page: KeyPage, client: AnnealClient): Entrance {
  const saving =
    (text: string, meanwhile?: (target: Target) => Promise<void>): Attempt =>
    async (target) => {
      if (!(await page.type(target, text))) return 'refused'
      await meanwhile?.(target)
      const first = await page.save()
      // A consistent bucket refuses the first save after a change.
      const status = first === 412 ? await page.save() : first
      assert.ok([204, 400].includes(status), `the status is ${status}`)
      return status === 204 ? 'done' : 'refused'
    }
  const extend = async ({ bucket, key, rebase }: Target) => {
    const read = await client.get(bucket, key)
    assert.equal(read.kind, 'value')
    const { context, contentType, value } = read
    await client.put(bucket, key, value, {
      context,
      contentType,
      ttlSeconds: 9000,
      meta: { owner: 'Bob' }
    })
    await rebase()
  }
  const requests = new URL('../../dashboard/page/data/key-requests.ts', import.meta.url)
  return {
    name: 'dashboard',
    rows: [
      {
        call: 'Save, also after another client has changed the expiry or the metadata',
        cells: exceptDocuments('keeps'),
        attempts: {
          replaceSeenValues: saving(editedJson),
          'replaceSeenValues (after a change)': saving(editedJson, extend)
        }
      },
      {
        call: 'Save of a hash that Redis could not read',
        cells: everywhere('refused'),
        seed: 'hash',
        attempts: { replaceSeenValues: saving('[["count",4]]') }
      },
      {
        call: 'Keep this one, among siblings',
        cells: ['keeps', 'no such method', 'no such method', 'no such method'],
        attempts: {
          async keepSibling(target) {
            if (target.type !== 'siblings') return 'no such method'
            await client.put(target.bucket, target.key, 'other', {
              ttlSeconds: 9000,
              meta: { other: '1' }
            })
            await page.open(target)
            await page.confirm('.value:last-child button:text("Keep this one")')
            return 'done'
          }
        }
      },
      {
        call: 'Delete',
        cells: everywhere('deletes'),
        attempts: {
          async deleteSeenValues(target) {
            await page.open(target)
            await page.confirm('#delete-key')
            return 'done'
          }
        }
      }
    ],
    methods: async () =>
      readFileSync(requests, 'utf8').match(/(?<=^export async function )\w+/gm) ?? [],
    others: 'requestKeyRepair, fetchKeyContent'
  }
}
