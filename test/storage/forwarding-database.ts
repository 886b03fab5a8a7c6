import type { Database, DatabaseOperation } from '../../storage/rows/database.ts'

/** Passes every call to another database. A subclass overrides the calls that it observes or changes. */
export class ForwardingDatabase implements Database {
  protected readonly inner: Database
  readonly levels = null
  readonly throttle = null

  constructor(inner: Database) {
    this.inner = inner
  }

  getMany(keys: Buffer[]): Promise<(Buffer | undefined)[]> {
    return this.inner.getMany(keys)
  }

  batch(operations: DatabaseOperation[]): Promise<void> {
    return this.inner.batch(operations)
  }

  slice(from: Buffer, to: Buffer, limit: number, reverse?: boolean): Promise<[Buffer, Buffer][]> {
    return this.inner.slice(from, to, limit, reverse)
  }

  sliceReadable(
    from: Buffer,
    to: Buffer,
    limit: number,
    reverse?: boolean
  ): Promise<[Buffer, Buffer][]> {
    return this.inner.sliceReadable(from, to, limit, reverse)
  }

  close(): Promise<void> {
    return this.inner.close()
  }
}

/** Returns a database that forwards to `database`, except for the given members. It also works for a class instance. */
export function overriding(database: Database, members: Partial<Database>): Database {
  return Object.assign(new ForwardingDatabase(database), members)
}
