import { createHook } from 'node:async_hooks'

/**
 * Preloaded by `npm test` to turn off promise tracking. The test runner tracks promises to attribute uncaught errors to
 * tests, which takes 40 % of a simulation's time. Without tracking, such an error fails the whole file.
 */
const withoutPromises = createHook({ trackPromises: false })
const { enable } = withoutPromises
const leavesThemOut = Object.getOwnPropertySymbols(withoutPromises).find(
  (name) => Reflect.get(withoutPromises, name) === true
)
Object.getPrototypeOf(withoutPromises).enable = function enableWithoutPromises(): unknown {
  if (leavesThemOut !== undefined) Reflect.set(this, leavesThemOut, true)
  return enable.call(this)
}
