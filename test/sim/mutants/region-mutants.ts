import type { Mutant } from './mutant.ts'

const relays = 'server/peers/regions/relays.ts'
const passOn = 'server/peers/regions/pass-on.ts'
const scripted = 'test/server/peers/regions/relays.test.ts'
const crossings = 'test/server/peers/regions/crossings.slow.test.ts'

/** Mutants of the rules for objects that cross to another region. */
export const regionMutants: readonly Mutant[] = [
  {
    name: 'relay-vouches-for-all',
    rule: 'A relay reports only the receivers that have acknowledged.',
    test: 'test/server/peers/regions/relays.test.ts',
    edits: [
      { file: passOn, find: 'tally.stored |= 1 << index', replace: 'tally.stored = 2 ** 31 - 1' }
    ]
  },
  {
    name: 'relay-drops-sync',
    rule: 'A hint that is passed on is synced like one that is sent directly.',
    test: scripted,
    edits: [{ file: passOn, find: 'synced, sender:', replace: 'synced: false, sender:' }]
  },
  {
    name: 'relay-poses-as-sender',
    rule: 'A peer check knows which node an object came from.',
    test: scripted,
    edits: [{ file: passOn, find: 'sender: origin.nodeId', replace: "sender: ''" }]
  },
  {
    name: 'relay-hides-quarantine',
    rule: 'The sender learns of versions that a receiver has quarantined.',
    test: scripted,
    edits: [{ file: passOn, find: '&& outcome.quarantined.length === 0', replace: '' }]
  },
  {
    name: 'takeover-in-another-epoch',
    rule: 'The acknowledgements of a write come from one epoch, whichever relay brings them.',
    test: scripted,
    edits: [{ file: relays, find: 'cluster.ring !== crossing.ring', replace: 'false' }]
  },
  {
    name: 'relay-for-older-release',
    rule: 'Relays are used only when all members know them.',
    test: scripted,
    edits: [{ file: relays, find: 'peers.commonVersion < versionOfRelease03', replace: 'false' }]
  },
  {
    name: 'silence-unnoticed',
    rule: 'A peer in another region that leaves a request unanswered is pinged.',
    test: crossings,
    edits: [
      {
        file: 'server/peers/heartbeats.ts',
        find: 'remote.askedAtBeat ??= this.#beats',
        replace: ''
      }
    ]
  },
  {
    name: 'no-takeover',
    rule: 'The next replica takes over from a relay that hangs.',
    test: crossings,
    edits: [{ file: relays, find: 'const timer = awaited ?', replace: 'const timer = false ?' }]
  },
  {
    name: 'companion-deleted-unconfirmed',
    rule: 'A hint that was taken along is deleted only when its own target has it.',
    test: crossings,
    edits: [
      {
        file: 'repair/hints/hint-delivery.ts',
        find: "if (verdict !== 'acknowledged' || this.#closed",
        replace: "if ((isRouted && verdict !== 'acknowledged') || this.#closed"
      }
    ]
  }
]
