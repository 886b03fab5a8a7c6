import type { Mutant } from './mutant.ts'
import { twoClusters } from './situations.ts'

const clusterIdentity = 'ring/cluster-identity.ts'
const twoClustersTest = 'test/server/cluster/cluster-identity.test.ts'

/** Rules by which a node knows which cluster it is of. */
export const identityMutants: readonly Mutant[] = [
  {
    name: 'clusters-merge',
    rule: 'Nodes that have data, and of different clusters, refuse each other.',
    situation: twoClusters,
    edits: [
      {
        file: clusterIdentity,
        find: 'return a.sealed && b.sealed && haveIds && !shareClusterId(a.ids, b.ids)',
        replace: 'return a.sealed && b.sealed && haveIds && a.ids.length > 1e9'
      }
    ]
  },
  {
    name: 'one-id-for-all-founders',
    rule: 'Founders keep the ids of all that they have met, and not the lowest alone.',
    test: 'test/ring/cluster-identity.test.ts',
    edits: [
      {
        file: clusterIdentity,
        find: 'export const clusterIdsMax = 64',
        replace: 'export const clusterIdsMax = 1'
      }
    ]
  },
  {
    name: 'serves-before-seeds-are-tried',
    rule: 'A node without data has tried its seeds before it serves.',
    test: twoClustersTest,
    edits: [
      {
        file: 'server/peers/peers.ts',
        find: 'isDialing && !identity.sealed',
        replace: 'isDialing && identity === null'
      }
    ]
  },
  {
    name: 'leaves-members-that-are-down',
    rule: 'A node without data takes over no other cluster while members of its own are down.',
    test: twoClustersTest,
    edits: [
      {
        file: 'server/peers/foreign-cluster.ts',
        find: '!cluster.seesAllMembers()',
        replace: 'nodeId === ""'
      }
    ]
  },
  {
    name: 'copy-speaks-for-its-original',
    rule: 'A copy of a data directory at another address is of another cluster.',
    test: 'test/server/cluster/copies.test.ts',
    edits: [
      {
        file: 'server/cluster/copied-directory.ts',
        find: 'const isCopy = hasMoved &&',
        replace: 'const isCopy = hasMoved && mark === "" &&'
      }
    ]
  }
]
