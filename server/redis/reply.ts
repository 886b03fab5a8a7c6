import { latin1Bytes } from '../../core/bytes.ts'
import { formatDouble } from './commands/format-double.ts'

export type Protocol = 2 | 3

/**
 * The reply to a command, in either protocol version. Every text is a byte string: it has one character for each byte, as
 * the encoding `latin1` gives it. A plain string is a bulk string, and a plain number is an integer.
 */
export type Reply =
  | string
  | number
  | bigint
  | boolean
  | null
  | Reply[]
  | { readonly kind: 'status' | 'error' | 'verbatim' | 'bigNumber'; readonly text: string }
  | { readonly kind: 'double'; readonly value: number }
  | { readonly kind: 'set'; readonly items: Reply[] }
  /** RESP2 flattens both. RESP3 sends `pairs` as an array of arrays. */
  | { readonly kind: 'map' | 'pairs'; readonly entries: [Reply, Reply][] }
  | { readonly kind: 'nullArray' }

export const status = (text: string): Reply => ({ kind: 'status', text })
/** The text starts with its code, such as `ERR`. */
export const error = (text: string): Reply => ({ kind: 'error', text })
export const verbatim = (text: string): Reply => ({ kind: 'verbatim', text })
export const double = (value: number): Reply => ({ kind: 'double', value })
export const set = (items: Reply[]): Reply => ({ kind: 'set', items })
export const map = (entries: [Reply, Reply][]): Reply => ({ kind: 'map', entries })
export const pairs = (entries: [Reply, Reply][]): Reply => ({ kind: 'pairs', entries })
export const nullArray: Reply = { kind: 'nullArray' }
export const ok = status('OK')

/** Ends a command with an error reply. The message starts with its code, such as `ERR`. */
export class ReplyError extends Error {}

export function encodeReply(reply: Reply, protocol: Protocol): Buffer {
  return latin1Bytes(encode(reply, protocol))
}

/** A reply in the form in which it goes to the client, such as the proposer of a key returns it. */
export class EncodedReply {
  readonly bytes: Buffer

  constructor(bytes: Buffer) {
    this.bytes = bytes
  }

  static of(reply: Reply | EncodedReply, protocol: Protocol): EncodedReply {
    return reply instanceof EncodedReply ? reply : new EncodedReply(encodeReply(reply, protocol))
  }

  static array(items: readonly (Reply | EncodedReply)[], protocol: Protocol): EncodedReply {
    const encoded = items.map((item) => EncodedReply.of(item, protocol).bytes)
    return new EncodedReply(Buffer.concat([Buffer.from(`*${items.length}\r\n`), ...encoded]))
  }

  get isError(): boolean {
    return this.bytes[0] === '-'.charCodeAt(0)
  }

  /** The text of a reply of one line, such as an integer or a status, without its marker and its line end. */
  get line(): string {
    return this.bytes.toString('latin1', 1, this.bytes.length - 2)
  }
}

function encode(reply: Reply, protocol: Protocol): string {
  if (typeof reply === 'string') return bulk(reply)
  if (typeof reply === 'boolean')
    return protocol === 2 ? `:${Number(reply)}\r\n` : `#${reply ? 't' : 'f'}\r\n`
  if (typeof reply !== 'object') return `:${reply}\r\n`
  if (reply === null) return protocol === 2 ? '$-1\r\n' : '_\r\n'
  if (Array.isArray(reply)) return aggregate(`*${reply.length}`, reply, protocol)
  if (reply.kind === 'nullArray') return protocol === 2 ? '*-1\r\n' : '_\r\n'
  if ('text' in reply) {
    const { kind, text } = reply
    if (kind === 'status' || kind === 'error') return line(kind === 'status' ? '+' : '-', text)
    if (protocol === 2) return bulk(text)
    return kind === 'verbatim' ? `=${text.length + 4}\r\ntxt:${text}\r\n` : line('(', text)
  }
  if (protocol === 2) return encode(flattened(reply), 2)
  if (reply.kind === 'double') return `,${formatDouble(reply.value)}\r\n`
  if (reply.kind === 'set') return aggregate(`~${reply.items.length}`, reply.items, 3)
  if (reply.kind === 'pairs') return encode(reply.entries, 3)
  return aggregate(`%${reply.entries.length}`, reply.entries.flat(), 3)
}

type Resp3Reply = Extract<Reply, { kind: 'double' | 'set' | 'map' | 'pairs' }>

/** Returns the string or the array that stands for a reply in RESP2. */
export function flattened(reply: Resp3Reply): Reply {
  if (reply.kind === 'double') return formatDouble(reply.value)
  return reply.kind === 'set' ? reply.items : reply.entries.flat()
}

function bulk(text: string): string {
  return `$${text.length}\r\n${text}\r\n`
}

/** A line end in the text would let a client's argument forge a reply. */
function line(marker: string, text: string): string {
  return `${marker}${text.replace(/[\r\n]/g, ' ')}\r\n`
}

function aggregate(head: string, items: readonly Reply[], protocol: Protocol): string {
  let text = `${head}\r\n`
  for (const item of items) text += encode(item, protocol)
  return text
}
