// Node.js defines these globals as getters, which every request would call dozens of times. The bundle uses these
// imports instead.
export { Buffer } from 'node:buffer'
export { performance } from 'node:perf_hooks'
export { default as process } from 'node:process'
