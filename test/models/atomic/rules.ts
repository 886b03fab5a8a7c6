/** Each switch of the model, with the number of its rule in docs/internals/atomic.md. */
export const ruleNumbers = {
  anchorIsLockedFirst: 1,
  checkedKeysAreLocked: 2,
  onlyPendingCommits: 3,
  onlyAnchorDecides: 4,
  sentCommitNeedsAnchor: 4,
  decisionHasReceipt: 5,
  failedRepeatLeavesReceipt: 5,
  evictionMovesHorizon: 5,
  anchorIsReleasedLast: 6,
  releaseNamesTransaction: 7,
  readsResolveIntents: 8,
  lockTakesEffectOnce: 9,
  intentStopsExpiry: 10,
  intentStopsCollection: 10,
  stepsShareGeneration: 11,
  secondPassProvesReads: 12,
  anchorConfirmsSnapshot: 13,
  commitWaitsForStages: 14,
  votersConfirmTime: 15,
  earlyReadsNeedSameRevision: 16,
  missingKeysHaveRevisions: 16
} as const

export type Rule = keyof typeof ruleNumbers
export const ruleNames = Object.keys(ruleNumbers) as readonly Rule[]
