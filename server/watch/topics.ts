import { latin1Of } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { increaseCount } from '../../core/maps.ts'
import { nameBytesOf } from '../../storage/rows/stored-bucket.ts'

/**
 * A *path* names a key in all generations of its bucket: the length of the bucket's name in two bytes, the name, and the
 * key. A *topic* is what a watcher follows: `k` and the path of one key, or `p` and the path of a prefix. Both are latin1
 * strings here, and bytes in peer messages.
 */
export type WatchPath = string
export type Topic = string

export function watchPathOf(bucket: Uint8Array, key: Uint8Array): WatchPath {
  const name = latin1Of(nameBytesOf(bucket))
  const length = String.fromCharCode(name.length >> 8, name.length & 0xff)
  return length + name + latin1Of(key)
}

/** Returns the key in a path, as a latin1 string. */
export function keyIn(path: WatchPath): string {
  return path.slice(2 + (path.charCodeAt(0) << 8) + path.charCodeAt(1))
}

export function topicOf(kind: 'key' | 'prefix', bucket: Uint8Array, key: Uint8Array): Topic {
  return (kind === 'key' ? 'k' : 'p') + watchPathOf(bucket, key)
}

/** Errors: DecodeError. */
export function decodeTopic(bytes: Uint8Array): Topic {
  const topic = latin1Of(bytes)
  checkInput(/^[kp]../s.test(topic), 'a topic is malformed')
  return topic
}

/** The size at which a list of topics or paths continues in the next message. */
const messageBytes = 16 * 1024

/** Splits topics or paths into lists that each fit into a small peer message. */
export function* inMessages(texts: Iterable<string>): Generator<string[]> {
  let list: string[] = []
  let bytes = 0
  for (const text of texts) {
    list.push(text)
    bytes += text.length + 4
    if (bytes < messageBytes) continue
    yield list
    list = []
    bytes = 0
  }
  if (list.length > 0) yield list
}

/** Finds the followers of a key. A lookup costs one probe for the key, and one for each length that a prefix has. */
export class TopicIndex<Follower> {
  readonly #followers = new Map<Topic, Set<Follower>>()
  /** The number of prefix topics, by the length of their path. */
  readonly #prefixLengths = new Map<number, number>()

  get isEmpty(): boolean {
    return this.#followers.size === 0
  }

  get topics(): Iterable<Topic> {
    return this.#followers.keys()
  }

  has(topic: Topic): boolean {
    return this.#followers.has(topic)
  }

  followersOf(topic: Topic): Iterable<Follower> {
    return this.#followers.get(topic) ?? []
  }

  add(topic: Topic, follower: Follower): void {
    const followers = this.#followers.get(topic) ?? new Set()
    if (followers.size === 0) this.#countPrefix(topic, 1)
    this.#followers.set(topic, followers.add(follower))
  }

  delete(topic: Topic, follower: Follower): void {
    const followers = this.#followers.get(topic)
    if (!followers?.delete(follower) || followers.size > 0) return
    this.#followers.delete(topic)
    this.#countPrefix(topic, -1)
  }

  /** Calls `visit` once for each topic of a follower that includes the key. */
  match(path: WatchPath, visit: (follower: Follower) => void): void {
    this.#followers.get(`k${path}`)?.forEach(visit)
    for (const length of this.#prefixLengths.keys()) {
      if (length <= path.length) this.#followers.get(`p${path.slice(0, length)}`)?.forEach(visit)
    }
  }

  #countPrefix(topic: Topic, change: number): void {
    if (!topic.startsWith('p')) return
    const length = topic.length - 1
    if (increaseCount(this.#prefixLengths, length, change) === 0) this.#prefixLengths.delete(length)
  }
}
