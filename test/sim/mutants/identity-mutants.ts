import { copiedDirectories } from '../situations.ts'
import type { Mutant } from './mutant.ts'

const clusterIdentity = 'server/cluster/cluster-identity.ts'
const twoClustersTest = 'test/server/cluster/cluster-identity.slow.test.ts'
const lostMetadataTest = 'test/repair/tombstones/lost-metadata.test.ts'

/** Mutants of the rules that keep clusters and copies apart. */
export const identityMutants: readonly Mutant[] = [
  {
    name: 'clusters-merge',
    rule: 'Nodes with data of different clusters refuse each other.',
    test: 'test/server/cluster/cluster-identity.slow.test.ts',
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
    rule: 'Founders keep the ids of all founders they have met, not only the lowest.',
    test: 'test/server/cluster/cluster-identity.test.ts',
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
    rule: 'A node without data tries its seeds before it serves.',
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
    rule: 'A node without data joins no other cluster while members of its own are down.',
    test: twoClustersTest,
    edits: [
      {
        file: 'server/peers/foreign-cluster.ts',
        find: 'cluster.seesAllMembers()',
        replace: 'true'
      }
    ]
  },
  {
    name: 'copy-impersonates-original',
    rule: 'A copy of a data directory at another address belongs to another cluster.',
    situation: copiedDirectories,
    edits: [
      {
        file: 'server/cluster/copied-directory.ts',
        find: 'const isCopy = hasMoved &&',
        replace: 'const isCopy = false &&'
      }
    ]
  },
  {
    name: 'empty-node-captured',
    rule: 'A cluster adopts no empty node whose seeds name other nodes.',
    test: 'test/server/cluster/cluster-identity.slow.test.ts',
    edits: [
      {
        file: 'server/peers/foreign-cluster.ts',
        find: 'const seed = unknownSeedOf(cluster, peer)',
        replace: 'const seed = undefined'
      }
    ]
  },
  {
    name: 'copy-captures-replacement',
    rule: 'A copy adopts no empty node at an address of the original cluster.',
    test: 'test/server/cluster/copies.slow.test.ts',
    edits: [
      {
        file: 'server/peers/foreign-cluster.ts',
        find: 'cluster.directory.isOriginalMember(peer)',
        replace: 'false'
      }
    ]
  },
  {
    name: 'replaced-directory-moves',
    rule: 'A directory that a restore has replaced cannot move its node.',
    test: 'test/server/cluster/copies.slow.test.ts',
    edits: [
      {
        file: 'server/cluster/copied-directory.ts',
        find: 'former.includes(directoryMark)',
        replace: 'false'
      }
    ]
  },
  {
    name: 'unconfirmed-copy-links',
    rule: 'A copied directory uses no peer until one has reached it at its address.',
    test: 'test/server/cluster/copies.slow.test.ts',
    edits: [{ file: 'server/peers/discovery.ts', find: '|| directory.isUnconfirmed', replace: '' }]
  },
  {
    name: 'ids-kept-beside-old-release',
    rule: 'Founders that meet through release 0.1 drop their cluster ids.',
    test: 'test/server/cluster/cluster-state.test.ts',
    edits: [
      {
        file: 'server/cluster/learn-from-peer.ts',
        find: 'lackIds && !merged.sealed',
        replace: 'false'
      }
    ]
  },
  {
    name: 'bucket-changed-before-ready',
    rule: 'A node that is not ready confirms no change of a bucket.',
    test: 'test/server/cluster/buckets.slow.test.ts',
    edits: [
      {
        file: 'server/requests/change-bucket.ts',
        find: 'if (!node.servesData)',
        replace: 'if (false)'
      }
    ]
  },
  {
    name: 'namesakes-pool-ids',
    rule: 'Two groups of founders with the same node ids refuse each other.',
    test: twoClustersTest,
    edits: [
      {
        file: 'server/peers/foreign-cluster.ts',
        find: 'if (isNamesake(cluster, peer))',
        replace: 'if (false)'
      }
    ]
  },
  {
    name: 'standby-never-linked',
    rule: 'A second address of a node id takes over once the first has gone.',
    test: twoClustersTest,
    edits: [
      { file: 'server/peers/discovery.ts', find: 'remote.isStandby && ', replace: 'false && ' }
    ]
  },
  {
    name: 'hints-found-a-cluster',
    rule: 'A node that has lost its metadata delivers no hint to itself.',
    test: lostMetadataTest,
    edits: [{ file: 'server/node/open-hints.ts', find: '!cluster.isProvisional && ', replace: '' }]
  },
  {
    name: 'damage-founds-a-cluster',
    rule: 'A node that has lost its metadata repairs no damaged row alone.',
    test: lostMetadataTest,
    edits: [
      {
        file: 'server/node/open-repair.ts',
        find: 'core.cluster.isProvisional ?',
        replace: 'false ?'
      }
    ]
  }
]
