import { fromBinary, toBinary } from '@bufbuild/protobuf'
import { fileDesc, messageDesc } from '@bufbuild/protobuf/codegenv2'
import type { Connection, ConnectionEvents, Transport } from '../../../core/ports.ts'
import { ClusterMetadataSchema } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { metaRowKey } from '../../../storage/rows/keys.ts'
import { decodeSealed, encodeSealed } from '../../../storage/rows/row-codec.ts'
import { previousSchema } from '../../upgrade/previous-schema.ts'
import type { DiskImage } from './sim-disk.ts'

const linkMessage = messageDesc(fileDesc(previousSchema), 0)

/**
 * Makes a node look like release 0.1 by dropping, in both directions, all fields that its schema lacks. Unlike the real
 * release, such a node holds no anti-entropy sessions at all.
 */
export function asPreviousRelease(transport: Transport): Transport {
  return {
    listen: (address, acceptor) =>
      transport.listen(address, (connection) => hearing(acceptor(sending(connection)))),
    dial: (address, channel, events) => sending(transport.dial(address, channel, hearing(events)))
  }
}

/** Removes the cluster ids from a disk, as release 0.1 does. */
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
    onMessage: (message) => events.onMessage(withoutNewFields(message)),
    onDrain: () => events.onDrain(),
    onClose: (reason) => events.onClose(reason)
  }
}

function sending(connection: Connection): Connection {
  return {
    channel: connection.channel,
    remote: connection.remote,
    send: (message) => connection.send(withoutNewFields(message)),
    close: (reason) => connection.close(reason)
  }
}

function withoutNewFields(message: Uint8Array): Uint8Array {
  return toBinary(linkMessage, fromBinary(linkMessage, message, { readUnknownFields: false }))
}
