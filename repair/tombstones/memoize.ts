/** Caches a result for the lifetime of its argument, which must be immutable. */
export function memoize<Argument extends object, Result>(
  compute: (argument: Argument) => Result
): (argument: Argument) => Result {
  const results = new WeakMap<Argument, Result>()
  return (argument) => {
    if (!results.has(argument)) results.set(argument, compute(argument))
    return results.get(argument) as Result
  }
}
