/** Each switch of the model, with the number of its rule in docs/internals/consistent.md. */
export const ruleNumbers = {
  promiseOnDisk: 1,
  oneWinnerPerBallot: 1,
  refuseLowerBallots: 1,
  readBeforeWrite: 2,
  readsHearAll: 2,
  abstainersReturnRows: 2,
  applyToWhatWasRead: 2,
  readsNeedMajority: 3,
  writeBack: 3,
  chosenNeedsMajority: 3,
  failedRoundEndsTerm: 4,
  neverApplyTwice: 4,
  expiryIsWritten: 5,
  revisionFromBallot: 6,
  ballotFromTime: 6,
  promiseTravels: 7,
  lowBoundFromAll: 8,
  proofsNeedLowBound: 8,
  damageVoidsLowBound: 8,
  oldBallotsAreSuspects: 9,
  senderIsWitness: 9,
  twoOutvoteSender: 9,
  twoOutvoteProposer: 9,
  catchUpWithMajority: 10,
  trustAfterWaiting: 11,
  trustOnlyWithoutSources: 11,
  startCounterIsEvidence: 11,
  damageIsEvidence: 11,
  dropEarlierStarts: 12,
  jointQuorums: 13,
  completeByMajority: 13,
  copiesMerge: 14,
  copiesWaitForAll: 14,
  operatorAcceptsLoss: 15,
  memoryNeedsSameRow: 16,
  memoryEndsWithTerm: 16,
  memoryFollowsWrites: 16,
  readsConfirmBallot: 16,
  expiringIsNotRemembered: 17,
  newExpiryNeedsVoters: 17
} as const

export type Rule = keyof typeof ruleNumbers
export type Rules = Readonly<Record<Rule, boolean>>

export const ruleNames = Object.keys(ruleNumbers) as readonly Rule[]
export const soundRules = Object.fromEntries(ruleNames.map((rule) => [rule, true])) as Rules

export function without(rule: Rule): Rules {
  return { ...soundRules, [rule]: false }
}
