import type { PatchOperation } from './types.ts'

/** The operations on a document of the type `T`. A type without known fields allows any operation. */
export type PatchOf<T> = unknown extends T ? PatchOperation : OnFields<T, '', []>

/** The paths below this depth are not checked, so that a recursive type has an end. */
type DepthMax = 6

/** The operations on the fields of an object. `Depth` has one element for each level above it. */
type OnFields<T, Path extends string, Depth extends unknown[]> = T extends readonly unknown[]
  ? never
  : T extends object
    ? [keyof T] extends [never]
      ? Unchecked<`${Path}/${string}`>
      : {
          [Name in keyof T & (string | number)]: OnField<
            Exclude<T[Name], undefined>,
            `${Path}/${Escaped<`${Name}`>}`,
            [...Depth, Name]
          >
        }[keyof T & (string | number)]
    : never

type OnField<Value, Path extends string, Depth extends unknown[]> = unknown extends Value
  ? Unchecked<Path | `${Path}/${string}`>
  :
      | { readonly op: 'delete'; readonly path: Path }
      | { readonly op: 'set'; readonly path: Path; readonly value: Value }
      | OnCounterOrSet<Value, Path>
      | (Depth['length'] extends DepthMax
          ? Unchecked<`${Path}/${string}`>
          : OnFields<Value, Path, Depth>)

type OnCounterOrSet<Value, Path> = Value extends number
  ? { readonly op: 'increment'; readonly path: Path; readonly by?: number }
  : Value extends readonly (infer Element)[]
    ? { readonly op: 'add' | 'remove'; readonly path: Path; readonly value: Element }
    : never

type Unchecked<Path> = PatchOperation & { readonly path: Path }

/** A name as a JSON Pointer spells it. */
type Escaped<Name extends string> = Replaced<Replaced<Name, '~', '~0'>, '/', '~1'>

type Replaced<
  Text extends string,
  From extends string,
  To extends string
> = Text extends `${infer Head}${From}${infer Tail}`
  ? `${Head}${To}${Replaced<Tail, From, To>}`
  : Text
