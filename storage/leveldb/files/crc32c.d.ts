// Node.js has this function since 26.14, and its types still lack it.
declare module 'node:zlib' {
  function crc32c(data: string | NodeJS.ArrayBufferView, value?: number): number
}
