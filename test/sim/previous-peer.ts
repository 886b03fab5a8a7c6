import { fromBinary, toBinary } from '@bufbuild/protobuf'
import { fileDesc, messageDesc } from '@bufbuild/protobuf/codegenv2'
import type { Connection, ConnectionEvents, Transport } from '../../core/ports.ts'
import { ClusterMetadataSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { metaRowKey } from '../../storage/rows/keys.ts'
import { decodeSealed, encodeSealed } from '../../storage/rows/row-codec.ts'
import { previousSchema } from '../upgrade/previous-schema.ts'
import type { DiskImage } from './sim-disk.ts'

const linkMessage = messageDesc(fileDesc(previousSchema), 0)

/**
 * The network of a node that is, as far as its peers can tell, of the release before: whatever the schema of that release
 * does not have is lost on the way, in both directions. A request that it did not know arrives without a body, and is refused.
 */
export function asPreviousRelease(transport: Transport): Transport {
  return {
    listen: (address, acceptor) =>
      transport.listen(address, (connection) => hearing(acceptor(sending(connection)))),
    dial: (address, channel, events) => sending(transport.dial(address, channel, hearing(events)))
  }
}

/** What the release before leaves on a disk: it drops the ids of its cluster. */
export function withoutClusterIds(image: DiskImage): DiskImage {
  const key = metaRowKey('cluster-document')
  const row = image.get(key.toString('latin1'))
  if (row === undefined) return image
  const metadata = { ...fromBinary(ClusterMetadataSchema, decodeSealed(key, row)), ids: [] }
  const changed = encodeSealed(key, toBinary(ClusterMetadataSchema, metadata))
  return new Map(image).set(key.toString('latin1'), changed)
}

function hearing(events: ConnectionEvents): ConnectionEvents {
  return {
    onOpen: () => events.onOpen(),
    onMessage: (message) => events.onMessage(withoutNews(message)),
    onDrain: () => events.onDrain(),
    onClose: (reason) => events.onClose(reason)
  }
}

function sending(connection: Connection): Connection {
  return {
    channel: connection.channel,
    remote: connection.remote,
    send: (message) => connection.send(withoutNews(message)),
    close: (reason) => connection.close(reason)
  }
}

function withoutNews(message: Uint8Array): Uint8Array {
  return toBinary(linkMessage, fromBinary(linkMessage, message, { readUnknownFields: false }))
}
