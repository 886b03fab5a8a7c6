/**
 * The escaped form of a request's path, which no proxy changes (docs/how-to/run-behind-a-proxy.md). It starts with `/~`,
 * and has `~` in place of each `%`.
 *
 * Many proxies decode `%2F` and then resolve `..`. Without this form, a delete of the key `../../buckets/orders` would
 * reach the node as a drop of the bucket `orders`. Each client has its own copy of `escapePath`.
 */

/** The encoded control characters and `#%./;?\`. A proxy that decodes them may change or refuse the path. */
const fragile = /%([01].|2[35EF]|3[BF]|5C)/

/** Escapes the path of a target if a proxy might change it. The query stays as it is. */
export function escapePath(target: string): string {
  return target.replace(/^[^?]*/, (path) =>
    fragile.test(path) ? `/~${path.replaceAll('~', '%7E').replaceAll('%', '~')}` : path
  )
}

/** Reverses `escapePath`. */
export function unescapePath(target: string): string {
  return target.replace(/^\/~(\/[^?]*)/, (_, path: string) => path.replaceAll('~', '%'))
}
