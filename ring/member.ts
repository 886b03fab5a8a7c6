import { ByteWriter, compareBytes } from '../core/bytes.ts'
import { DecodeError } from '../core/errors.ts'
import type { Claimant } from './claim/claimant.ts'

/** Of two records with one version, the later state wins a merge. */
export const memberStates = ['joining', 'normal', 'leaving', 'removed', 'left'] as const

/** A node that has `left` may join again. A `removed` one was declared dead, and its id never returns. */
type MemberState = (typeof memberStates)[number]

/** The record of one node. */
export interface Member extends Claimant {
  readonly version: number
  readonly state: MemberState
  /** Address for clients. */
  readonly http: string
  /** Address for clients that the processes of the host share. Empty for a node that runs alone. */
  readonly sharedHttp: string
  /** Address for the other nodes. Empty while it is unknown, in a cluster that was separated from its original. */
  readonly peer: string
}

const memberWeightMax = 1000
const memberTextBytesMax = 256
const idPattern = /^[A-Za-z0-9._-]{1,64}$/

export function isMemberId(text: string): boolean {
  return idPattern.test(text)
}

/** Whether the node may hold data. Only an operator changes its peer address, so that a copy cannot take its place. */
export function hasFixedAddress({ state, peer }: Member): boolean {
  return (state === 'normal' || state === 'leaving') && peer !== ''
}

/**
 * A total order on the records of one member. The greater record wins a merge. A removal beats every version, so that
 * an id never returns.
 */
export function compareMembers(a: Member, b: Member): number {
  return (
    Number(a.state === 'removed') - Number(b.state === 'removed') ||
    a.version - b.version ||
    memberStates.indexOf(a.state) - memberStates.indexOf(b.state) ||
    compareBytes(memberBytes(a), memberBytes(b))
  )
}

/** Saturates, because nodes refuse a version that is not a safe integer. */
export function nextVersion(version: number): number {
  return Math.min(version + 1, Number.MAX_SAFE_INTEGER)
}

function memberBytes(member: Member): Uint8Array {
  const writer = new ByteWriter()
  writer.string(member.http).string(member.peer).string(member.zone).string(member.region)
  return writer.varint(member.weight).string(member.host).string(member.sharedHttp).finish()
}

/** Errors: DecodeError. */
export function validateMember(member: Member): void {
  const { state, version } = member
  validateClaimant(member)
  if (!memberStates.includes(state)) refuse(member, `there is no state ${JSON.stringify(state)}`)
  if (!isCount(version)) refuse(member, `its version, ${version}, is not a whole number`)
  checkTexts(member, ['http', 'sharedHttp', 'peer'])
}

/** Errors: DecodeError. */
export function validateClaimant(claimant: Claimant): void {
  const { id, host, weight } = claimant
  if (typeof id !== 'string' || !isMemberId(id)) {
    throw new DecodeError(
      `the member id ${JSON.stringify(id)} is not 1 to 64 characters of A-Z a-z 0-9 . _ -`
    )
  }
  if (typeof host !== 'string' || !isMemberId(host)) {
    refuse(claimant, 'its host is not 1 to 64 characters of A-Z a-z 0-9 . _ -')
  }
  checkTexts(claimant, ['zone', 'region'])
  if (!isCount(weight) || weight < 1 || weight > memberWeightMax) {
    refuse(claimant, `its weight, ${weight}, is not a whole number from 1 to ${memberWeightMax}`)
  }
}

function checkTexts<Node extends Claimant>(node: Node, names: readonly (keyof Node & string)[]) {
  for (const name of names) {
    if (isPlainText(node[name])) continue
    refuse(node, `its ${name} is not printable text of at most ${memberTextBytesMax} bytes`)
  }
}

function refuse({ id }: Claimant, problem: string): never {
  throw new DecodeError(`member ${id}: ${problem}`)
}

/** Whether the text survives encoding and is safe to print. */
export function isPlainText(text: unknown): boolean {
  return (
    typeof text === 'string' &&
    text.isWellFormed() &&
    !/\p{Cc}/u.test(text) &&
    Buffer.byteLength(text) <= memberTextBytesMax
  )
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && Number(value) >= 0
}

export function hostCountOf(members: readonly { readonly host: string }[]): number {
  return new Set(members.map(({ host }) => host)).size
}
