/** Lua's own `format` cuts integers off at 32 bits in WebAssembly. Every way to call it must give Valkey's answer. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LocalKey } from '../commands/local-key.ts'
import { lacksValkey, openPipeline, startValkey } from './valkey.ts'

const args = ['1800000000000', '%d']

const sources = [
  'local function t(name) return name .. ":%d" end return t("user"):format(7)',
  'local function t(name) return {format = function(_, n) return name .. n end} end return t("user"):format(7)',
  "local m = {} function m:format(x) return 'id ' .. x end return {m:format(7), m:format(ARGV[1])}",
  "return {('%03d'):format(7), ('%s %x'):format('a', 2147483647), ('%d'):format('12')}",
  "return {('%s:%.0f 100%%d'):format(ARGV[2], ARGV[1]), string.format('%d', ARGV[1])}",
  `return {"('%d'):format(n)", [[('%d'):format(n)]]} -- it's ('%d'):format(n)`,
  'return cjson.decode(\'{"format": "png"}\').format',
  "return string.format('%d %5d %i %x %X %o %u', 2^40, 2^40, -2^40, 2^40, -1, 2^40, 2^40)",
  'return string.format(ARGV[2], ARGV[1])',
  "local format = string.format return format('%d', 2^40)",
  "return select(2, pcall(string.format, '%d', 2^40))",
  `return loadstring("return string.format('%d', ...)")(2^40)`,
  `return loadstring([[return loadstring("return string.format('%x', 2^40)")()]])()`,
  `local parts = {"return string.format(", "'%d', 2^40)"} return load(function() return table.remove(parts, 1) end)()`,
  "return {select(2, loadstring('retur 1')), select(2, pcall(loadstring('error(\"x\")')))}",
  "return ('%d'):format(2^40)",
  "return ('%d'):format('1800000000000')",
  "return ('%x'):format(-1)",
  "return #('%5i'):format(ARGV[1])",
  "local s = '%d' return s:format(ARGV[1] + 1)",
  "local t = {f = '%d'} return 'a' .. t.f:format(2^40)",
  "return ('%0' .. 20 .. 'd'):format(2^40)",
  "return (ARGV[2] or '%s'):format(2^40)",
  'return ARGV[2]:format(ARGV[1])',
  "local function f(n) return ('%u'):format(n) end return f(2^40)",
  "local m = {} function m:format(x) return ('%d'):format(x) end return m:format(2^40)",
  "local format = ('').format return format('%d', 2^40)",
  "local s = '%d' return s['format'](s, 2^40)",
  "return getmetatable('').__index.format('%d', 2^40)",
  "return _G.string.format('%d', 2^40)",
  `return _G.loadstring("return string.format('%d', 2^40)")()`,
  `return pcall(loadstring, "return ('%d'):format(2^40)")`,
  "return ('')['for' .. 'mat']('%d', 2^40)",
  'local m = {} function m:format(x) return x end return {m:format(1), ARGV[2]:format(ARGV[1])}',
  "return ('%s:%d'):format(KEYS[1], ARGV[1])",
  `local many = {${Array.from({ length: 300 }, (_, i) => i)}} return ('%d'):format(2^40)`
]

test('scripts that format reply as in Valkey', { skip: lacksValkey }, async (t) => {
  const valkey = await openPipeline(t, await startValkey(t))
  for (const source of sources) {
    const [expected] = await valkey([['EVAL', source, '1', 'k', ...args]])
    await t.test(source, async () => {
      assert.equal(await new LocalKey().script(source, ...args), expected)
    })
  }
})
