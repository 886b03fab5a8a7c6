import { ScalarType } from '@bufbuild/protobuf'
import { assert } from '../../../core/assert.ts'
import { ByteWriter, noBytes } from '../../../core/bytes.ts'
import { FrameSchema } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { Body } from './frames.ts'
import {
  type FieldReader,
  writeBool,
  writeBytes,
  writeDouble,
  writeFixed64,
  writeString,
  writeUint
} from './wire-format.ts'

// The frames of every command on a consistent key have only scalar fields. Their schema drives this codec, which needs
// neither the reflection of the generated code nor a first pass that bounds repeated fields.

type FlatKind = 'propose' | 'proposed' | 'readAccepted' | 'accept' | 'vote'

interface Scalar {
  readonly empty: unknown
  write(writer: ByteWriter, field: number, value: unknown): void
  read(fields: FieldReader): unknown
}

const scalars = new Map<ScalarType | undefined, Scalar>([
  [ScalarType.BOOL, { empty: false, write: writeBool, read: (fields) => fields.bool() }],
  [ScalarType.UINT32, { empty: 0, write: writeUint, read: (fields) => fields.uint() }],
  [
    ScalarType.DOUBLE,
    { empty: 0, write: writeDouble, read: (fields) => fields.fixed64().readDoubleLE() }
  ],
  [
    ScalarType.FIXED64,
    { empty: 0n, write: writeFixed64, read: (fields) => fields.fixed64().readBigUInt64LE() }
  ],
  [ScalarType.STRING, { empty: '', write: writeString, read: (fields) => fields.string() }],
  [ScalarType.BYTES, { empty: noBytes, write: writeBytes, read: (fields) => fields.bytes() }]
])

function layoutOf(kind: FlatKind) {
  const fields = (FrameSchema.field[kind].message?.fields ?? []).map(
    ({ localName: name, number, fieldKind, scalar: type }, i) => {
      const scalar = scalars.get(type)
      assert(
        fieldKind === 'scalar' && scalar !== undefined && number === i + 1,
        'the fields are scalars without gaps'
      )
      return { name, number, scalar }
    }
  )
  const empty: Record<string, unknown> = Object.fromEntries([
    ['kind', kind],
    ...fields.map(({ name, scalar }) => [name, scalar.empty])
  ])
  return { fields, empty }
}

const layouts = {
  propose: layoutOf('propose'),
  proposed: layoutOf('proposed'),
  readAccepted: layoutOf('readAccepted'),
  accept: layoutOf('accept'),
  vote: layoutOf('vote')
}

/** Room for the small fields of a usual body. */
const headBytes = 128

export function encodeFlatBody(body: Body<FlatKind>): Buffer {
  const values: Readonly<Record<string, unknown>> = body
  const writer = new ByteWriter(headBytes + ('object' in body ? body.object.length : 0))
  for (const { name, number, scalar } of layouts[body.kind].fields)
    scalar.write(writer, number, values[name])
  return writer.finish()
}

/** Errors: DecodeError. */
export function decodeFlatBody(kind: FlatKind, reader: FieldReader): Body<FlatKind> {
  const { fields, empty } = layouts[kind]
  const body = { ...empty }
  for (let number = reader.next(); number !== 0; number = reader.next()) {
    const field = fields[number - 1]
    if (field !== undefined) body[field.name] = field.scalar.read(reader)
  }
  // The type checker cannot follow a schema that is read at run time.
  return body as Body<FlatKind>
}
