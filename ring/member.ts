import { ByteWriter, compareBytes } from '../core/bytes.ts'
import { DecodeError } from '../core/errors.ts'

/** In life-cycle order. */
const memberStates = ['joining', 'normal', 'leaving', 'removed'] as const

export type MemberState = (typeof memberStates)[number]

/**
 * The record of one node. Normal and leaving members are in the ring. Changing the zone, region, weight, joinedAt or
 * removedAt of a member rewrites the ring's history and can move any partition.
 */
export interface Member {
  readonly id: string
  readonly version: number
  readonly state: MemberState
  /** Address for clients. */
  readonly http: string
  /** Address for the other nodes. */
  readonly peer: string
  readonly zone: string
  readonly region: string
  /** A member of weight 2 owns twice as many partitions as one of weight 1. */
  readonly weight: number
  /** The sequence number of its join; 0 for founders and joining members. */
  readonly joinedAt: number
  /** The sequence number of its removal; 0 if it is in the ring or never was. */
  readonly removedAt: number
}

const memberWeightMax = 1000
const memberTextBytesMax = 256
const idPattern = /^[A-Za-z0-9._-]{1,64}$/

export function isMemberId(text: string): boolean {
  return idPattern.test(text)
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

/** Appends the canonical encoding of a record. */
export function writeMember(writer: ByteWriter, member: Member): void {
  writer.string(member.id).varint(member.version).varint(memberStates.indexOf(member.state))
  writer.string(member.http).string(member.peer).string(member.zone).string(member.region)
  writer.varint(member.weight).varint(member.joinedAt).varint(member.removedAt)
}

function memberBytes(member: Member): Uint8Array {
  const writer = new ByteWriter()
  writeMember(writer, member)
  return writer.finish()
}

/** Errors: DecodeError. */
export function validateMember(member: Member): void {
  const { id, state, weight, joinedAt, removedAt } = member
  if (typeof id !== 'string' || !isMemberId(id)) {
    throw new DecodeError(
      `the member id ${JSON.stringify(id)} is not 1 to 64 characters of A-Z a-z 0-9 . _ -`
    )
  }
  const refuse = (problem: string): never => {
    throw new DecodeError(`member ${id}: ${problem}`)
  }
  if (!memberStates.includes(state)) refuse(`there is no state ${JSON.stringify(state)}`)
  for (const name of ['http', 'peer', 'zone', 'region'] as const) {
    if (!isPlainText(member[name])) {
      refuse(`its ${name} is not printable text of at most ${memberTextBytesMax} bytes`)
    }
  }
  for (const name of ['version', 'joinedAt', 'removedAt'] as const) {
    if (!isCount(member[name])) refuse(`its ${name}, ${member[name]}, is not a whole number`)
  }
  if (!isCount(weight) || weight < 1 || weight > memberWeightMax) {
    refuse(`its weight, ${weight}, is not a whole number from 1 to ${memberWeightMax}`)
  }
  if (state !== 'removed' && removedAt !== 0) refuse(`it is ${state}, yet removed at ${removedAt}`)
  if (removedAt !== 0 && removedAt <= joinedAt) {
    refuse(`it was removed at ${removedAt}, before it joined at ${joinedAt}`)
  }
}

/** Whether the text survives encoding and is safe to print. */
function isPlainText(text: unknown): boolean {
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
