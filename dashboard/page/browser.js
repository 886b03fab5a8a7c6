/** Lists the buckets, and the keys of one of them. */

import { call, messageOf } from './actions.js'
import { byId, element, note, show } from './elements.js'
import { count } from './format.js'
import { openKey } from './key.js'

const pageSize = 100
const bucketInput = /** @type {HTMLInputElement} */ (byId('inspect-bucket'))
const keyInput = /** @type {HTMLInputElement} */ (byId('inspect-key'))

/** The listing that is shown. A response for an earlier one is ignored. */
let listing = { bucket: '', prefix: '', cursor: '', keys: /** @type {string[]} */ ([]) }
/** @type {{ bucket: string, keys: number }[]} */
let buckets = []
let about = ''

/** Shows the bucket or key that the URL names, so that links, reloading and the back button work. */
export function openBrowser() {
  void listBuckets()
  const { bucket, key } = Object.fromEntries(new URLSearchParams(location.hash.split('?')[1]))
  if (!bucket) return
  bucketInput.value = bucket
  if (listing.bucket !== bucket) void listKeys(bucket, '')
  if (key) void open(bucket, key)
}

/** @param {Record<string, string>} place */
function remember(place) {
  const hash = `#data?${new URLSearchParams(place)}`
  if (location.hash !== hash) history.pushState(null, '', hash)
}

async function listBuckets() {
  try {
    const page = await call('GET', '/buckets?limit=1000')
    buckets = page.buckets
    about = page.isEstimate ? 'about ' : ''
    const more = page.cursor ? 'There are more buckets. Enter their names above.' : ''
    show(
      'buckets-note',
      buckets.length === 0
        ? 'No bucket has a key. Enter a bucket and a key above to write one.'
        : more
    )
    showBuckets()
  } catch (thrown) {
    show('buckets-note', messageOf(thrown))
  }
}

/**
 * A button whose name is any text. The name does not pass through the markup.
 * @type {(name: string, figure: string, onClick: () => void) => Element}
 */
function choice(name, figure, onClick) {
  const button = element(
    'button',
    { type: 'button' },
    element('span', {}, name),
    element('small', {}, figure)
  )
  button.addEventListener('click', () => {
    for (const other of button.closest('ul')?.querySelectorAll('button') ?? []) {
      other.ariaCurrent = other === button ? 'true' : null
    }
    onClick()
  })
  return element('li', {}, button)
}

function showBuckets() {
  const items = buckets.map(({ bucket, keys }) =>
    choice(bucket, about + count(keys), () => {
      bucketInput.value = bucket
      keyInput.value = ''
      remember({ bucket })
      void listKeys(bucket, '')
    })
  )
  byId('buckets').replaceChildren(...items)
}

/** @type {(bucket: string, prefix: string) => Promise<void>} */
function listKeys(bucket, prefix) {
  listing = { bucket, prefix, cursor: '', keys: [] }
  show('keys-title', `Keys of ${bucket}`, prefix && ` that start with ${prefix}`)
  byId('keys').replaceChildren()
  return listMore()
}

async function listMore() {
  const own = listing
  const { bucket, prefix, cursor } = own
  byId('more-keys').hidden = true
  show('keys-note', note('Scanning…'))
  try {
    const query = new URLSearchParams({ prefix, cursor, limit: String(pageSize) })
    const page = await call('GET', `/kv/${encodeURIComponent(bucket)}?${query}`)
    if (own !== listing) return
    /** @type {string[]} */
    const keys = page.keys.toSorted(new Intl.Collator('en', { numeric: true }).compare)
    own.keys.push(...keys)
    own.cursor = page.cursor ?? ''
    byId('keys').append(...keys.map((key) => choice(key, '', () => void open(bucket, key))))
    byId('more-keys').hidden = page.cursor === null
    show('keys-note', own.keys.length === 0 ? note('None found.') : null)
  } catch (thrown) {
    if (own === listing) show('keys-note', element('p', { class: 'error' }, messageOf(thrown)))
  }
}

/** @type {(bucket: string, key: string) => Promise<void>} */
function open(bucket, key) {
  remember({ bucket, key })
  return openKey({ bucket, key }, () => {
    void listBuckets()
    if (listing.bucket === bucket) void listKeys(bucket, listing.prefix)
  })
}

byId('more-keys').addEventListener('click', listMore)

byId('list-keys').addEventListener('click', () => {
  if (bucketInput.reportValidity()) void listKeys(bucketInput.value, keyInput.value)
})

byId('inspect').addEventListener('submit', (event) => {
  event.preventDefault()
  const [bucket, key] = [bucketInput.value, keyInput.value]
  void (key === '' ? listKeys(bucket, '') : open(bucket, key))
})
