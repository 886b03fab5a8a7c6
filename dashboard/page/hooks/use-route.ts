import { useLayoutEffect, useState } from 'preact/hooks'

export const viewNames = [
  'overview',
  'ring',
  'repair',
  'members',
  'node',
  'buckets',
  'data',
  'backups',
  'quarantine'
] as const

export type ViewName = (typeof viewNames)[number]

/** The fragment of the URL names a view and its parameters, as in `#data?bucket=carts`. */
export interface PageRoute {
  readonly view: ViewName
  readonly parameters: URLSearchParams
}

/** Returns the current route, which is a new object after each navigation. */
export function useRoute(): PageRoute {
  const [route, setRoute] = useState(readRoute)
  useLayoutEffect(() => {
    // The dashboard stays until the page is left, and so does the listener.
    window.addEventListener('hashchange', () => setRoute(readRoute()))
  }, [])
  return route
}

/** Goes to a fragment at once. If the page is there already, its view loads again, and the history gets no entry. */
export function navigate(hash: string): void {
  if (location.hash !== hash) history.pushState(null, '', hash)
  window.dispatchEvent(new HashChangeEvent('hashchange'))
}

function readRoute(): PageRoute {
  const [name, query] = location.hash.slice(1).split('?')
  const view = viewNames.find((each) => each === name) ?? 'overview'
  return { view, parameters: new URLSearchParams(query) }
}
