import fc from 'fast-check'
import { sum } from '../../../core/lists.ts'
import {
  decodeDotLists,
  decodeRanges,
  decodeRows,
  encodeDotLists,
  encodeRanges,
  encodeRows,
  rowBytes
} from '../../../repair/anti-entropy/column-codec.ts'
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse
} from '../../../repair/anti-entropy/messages.ts'
import { decodeHeaders, encodeHeaders } from '../../../repair/anti-entropy/row-headers.ts'
import {
  dotLists,
  leafHeaders,
  partitionSets,
  rowLists
} from '../../repair/anti-entropy/arbitraries.ts'
import { mutateFields } from './field-mutations.ts'
import { attempt, type FuzzTarget, mustHold } from './fuzz-target.ts'
import { mostlySmall, sample } from './samples.ts'

// These targets cover the column decoders. test/repair/anti-entropy/hostile.test.ts corrupts whole sessions.

export function antiEntropyRequestTarget(seed: string): FuzzTarget {
  const requests = fc.tuple(rowLists, partitionSets, dotLists).map(([rows, partitions, dots]) => {
    const value = { equalRanges: encodeRanges(partitions), quarantined: encodeDotLists(dots) }
    const session = Buffer.alloc(8)
    return encodeRequest({ session, rows: encodeRows(rows), step: { case: 'close', value } })
  })
  return targetOf('anti-entropy-request', sample(requests, seed, 300), (payload) => {
    const { rows, step } = decodeRequest({ kind: 'antiEntropy', payload })
    const bytes = sum(Array.from(decodeRows(rows), rowBytes))
    mustHold(bytes <= payload.length, 'rows are no larger than their message')
    if (step.case !== 'close') return
    decodeRanges(step.value.equalRanges)
    encodeDotLists(decodeDotLists(step.value.quarantined))
  })
}

export function antiEntropyResponseTarget(seed: string): FuzzTarget {
  const responses = leafHeaders.map((leaves) =>
    encodeResponse({ step: { case: 'compare', value: encodeHeaders(leaves) } })
  )
  return targetOf('anti-entropy-response', sample(responses, seed, 300), (payload) => {
    const { step } = decodeResponse({ kind: 'antiEntropyReply', payload })
    if (step.case === 'compare') encodeHeaders(decodeHeaders(step.value))
  })
}

function targetOf(
  name: string,
  frames: readonly { readonly payload: Uint8Array }[],
  decode: (payload: Buffer) => void
): FuzzTarget {
  const corpus = mostlySmall(frames.map(({ payload }) => Buffer.from(payload)))
  const run = (input: Buffer) =>
    attempt(() => decode(input), 'decode error').ok ? 'accepted' : 'refused'
  return { name, corpus, donors: corpus, mutate: mutateFields, run }
}
