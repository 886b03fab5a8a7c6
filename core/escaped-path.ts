/**
 * The escaped form of a request's path, which no proxy changes (docs/how-to/run-behind-a-proxy.md). It starts with `/~`,
 * and has `~` in place of each `%`.
 *
 * Many proxies decode `%2F` and then resolve `..`. Without this form, a delete of the key `../../buckets/orders` would
 * reach the node as a drop of the bucket `orders`. The clients produce the form, with `escapePath`.
 */

/** Returns the target with its path in the ordinary form. The query stays as it is. */
export function unescapePath(target: string): string {
  return target.replace(/^\/~(\/[^?]*)/, (_, path: string) => path.replaceAll('~', '%'))
}
