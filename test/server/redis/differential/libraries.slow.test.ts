/** Compares the libraries of scripts with those of Valkey, on chosen and on generated values. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { test } from 'node:test'
import { LocalKey } from '../commands/local-key.ts'
import { lacksValkey, openPipeline, startValkey } from './valkey.ts'

/** A script, followed by its arguments. */
type Case = [source: string, ...args: string[]]

/** Defines `show`, which prints values exactly and sorts the entries of tables. */
const helpers = `local function show(...)
  local texts = {}
  for i = 1, select('#', ...) do
    local value = select(i, ...)
    if value ~= value then texts[i] = 'nan'
    elseif type(value) == 'number' then texts[i] = string.format('%.17g', value)
    elseif type(value) == 'string' then texts[i] = string.format('%q', value)
    elseif type(value) == 'userdata' then texts[i] = 'null'
    elseif type(value) ~= 'table' then texts[i] = tostring(value)
    else
      local entries = {}
      for key, item in pairs(value) do entries[#entries + 1] = show(key, item) end
      table.sort(entries, function(a, b) return redis.sha1hex(a) < redis.sha1hex(b) end)
      texts[i] = '{' .. table.concat(entries, ';') .. '}'
    end
  end
  return table.concat(texts, ',')
end`

let draws = 0
const below = (limit: number) => hash('sha1', String(draws++), 'buffer').readUInt32BE() % limit
const pick = (choices: string) => choices.split(' ')[below(choices.split(' ').length)] ?? ''
const some = (countMax: number, make: () => string) =>
  Array.from({ length: below(countMax + 1) }, make)
const bytes = (lengthMax: number) => some(lengthMax, () => String.fromCharCode(below(256))).join('')
const number = () => `${pick('- ')}(2^${below(63)} + ${pick('0 0 -1 1 0.5 0.1')})`

function json(depth = 0): string {
  const kind = below(depth < 3 ? 6 : 4)
  if (kind === 0) return pick('true false null')
  if (kind === 1) return String(pick('- ') + (2 ** below(63) - below(3) / 2))
  if (kind === 2) return JSON.stringify(bytes(40))
  if (kind === 3) return pick('1e-7 0.1 -0 1E+300 "\\ud83d\\ude00" "\\u00e9\\/"')
  if (kind === 4) return `[${some(depth === 0 ? 20 : 3, () => json(depth + 1))}]`
  // The order of several fields is undefined.
  return `{${some(1, () => `"${pick('a b')}": ${json(depth + 1)}`)}}`
}

function damaged(text: string): string {
  const at = below(text.length)
  return text.slice(0, at) + pick(' " \\ , : ] } - + 0 x \0 \\u') + text.slice(at + below(3))
}

const generators: (() => Case)[] = [
  () => [
    `('%${some(2, () => pick('- + # 0')).join('')}${pick(' 5 22')}${pick('  .0 .12')}${pick('d i u o x X e g s')}'):format(${below(5) === 0 ? 0 : number()})`
  ],
  () => [
    `tonumber(ARGV[1], ${pick('2 8 16 16 36')})`,
    pick('  - + 0x') + some(20, () => pick('0 1 1 7 f')).join('')
  ],
  () => [
    `bit.${pick('tobit bnot bswap band bor bxor lshift rshift arshift rol ror tohex')}(${number()}, ${below(80) - 40})`
  ],
  () => ['cjson.decode(ARGV[1]), cjson.encode(cjson.decode(ARGV[1]))', json()],
  () => ['cjson.decode(ARGV[1])', damaged(json())],
  () => [
    'cmsgpack.pack(cjson.decode(ARGV[1])), cmsgpack.unpack(cmsgpack.pack(cjson.decode(ARGV[1])))',
    json()
  ],
  () => ['cmsgpack.unpack_one(ARGV[1])', String.fromCharCode(0xa0 + below(0x3c)) + bytes(12)],
  () => [`struct.pack('${layout()}', ${number()}, ${number()}, ${number()})`],
  () => [`struct.unpack('${layout()}', ARGV[1], ${1 + below(3)})`, bytes(40)],
  () => [`struct.size('${layout()}')`]
]

function layout(): string {
  return pick('< > !4 >!') + some(3, () => pick('b B h H i I l L T i3 I7 f d x c2 s')).join('')
}

const chosen = String.raw`string.format('%d')
string.format('%d', 'x')
('%d'):format({})
string.format('%y', 1)
string.format('%100d', 1)
string.format('%------d', 1)
string.format('%d %u %x %c %q', 2^70, 2^63, -2^70, 65, 'a\0\255')
tonumber('1', 99)
tonumber()
tonumber(' ff ', 16), tonumber('0x', 16), tonumber(11, 2), tonumber('1e3', 10)
bit.band(1, 'x')
bit.tohex(255), bit.bor(1, 2, '4')
cjson.encode({[1] = 1, [4] = 4}), cjson.encode({[1.5] = 1}), cjson.encode({}), cjson.encode(nil)
cjson.encode({[100] = 1})
cjson.encode({[true] = 1})
cjson.encode(type)
cjson.encode(1/0)
cjson.encode()
cjson.decode('[inf, -Infinity, 0x1f, +1, 01, 1., -.5]')
cjson.decode('"\\ud800"')
cjson.decode('')
cjson.encode_sparse_array(), cjson.encode_keep_buffer(), cjson.encode_invalid_numbers()
cjson.encode_number_precision(15)
cjson.encode_number_precision(3), cjson.encode(math.pi), cjson.encode_number_precision(14)
cjson.encode_invalid_numbers('null'), cjson.encode(1/0), cjson.encode_invalid_numbers(false)
cjson.encode_sparse_array(true), cjson.encode({[100] = 1}), cjson.encode_sparse_array(false)
cjson.new().encode({cjson.null}), cjson._NAME, cjson._VERSION
redis.call('echo', 'a\192'), redis.call('echo', '\193'), redis.call('echo', '')
redis.call('echo', ('a'):rep(99) .. '\193'), redis.call('echo', ('a'):rep(99) .. '\0b')
cmsgpack.pack()
cmsgpack.pack(nil, type, {}, {[2] = 1}, 1/0, 2^63, -2^63)
redis.sha1hex(cmsgpack.pack(('\255\0'):rep(200), ('\200'):rep(70000)))
(function() local t = {} t[1] = t return cmsgpack.pack(t) end)()
cmsgpack.unpack('\221\255\255\255\255')
cmsgpack.unpack_limit('\1\2\3', 2), cmsgpack.unpack_limit('\1\2\3', 5, 1)
cmsgpack.unpack_one('\1', 5)
struct.unpack('Bc0s', struct.pack('Bc0s', 2, 'ab', 'c'))
struct.unpack('c0', 'a')
struct.unpack('b', 'a', 0)
struct.pack('i')
struct.pack('c5', 'a')
struct.pack('i33', 1)
struct.pack('!3')
struct.pack('z')
rawset(_G, 'x', 1)
getmetatable('').__index == nil`.split('\n')

test('the libraries of scripts reply as in Valkey', { skip: lacksValkey }, async (t) => {
  const valkey = await openPipeline(t, await startValkey(t))
  const cases = chosen.map((expression): Case => [expression])
  for (let round = 0; round < 100; round++) cases.push(...generators.map((generate) => generate()))
  const differences: string[] = []
  for (const [expression, ...args] of cases) {
    const source = `${helpers} return show(pcall(function() return show(${expression}) end))`
    const [expected] = await valkey([['EVAL', source, '1', 'k', ...args]])
    const actual = await new LocalKey().script(source, ...args)
    if (actual !== expected)
      differences.push(JSON.stringify({ expression, args, expected, actual }))
  }
  assert.equal(differences.length, 0, differences.join('\n'))
})
