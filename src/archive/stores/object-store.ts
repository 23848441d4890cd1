import { UnavailableError } from '../../errors.ts'

/** Bytes in pieces, which their maker does not change afterwards. */
export type Content = Iterable<Uint8Array> | AsyncIterable<Uint8Array>

export interface StoredObject {
  /** The whole name, with slashes between folders. */
  readonly name: string
  readonly bytes: number
}

/**
 * A place for immutable objects: a folder, or a path in a bucket. Its methods fail with PermissionDeniedError or
 * InvalidArgumentError if somebody has to put something right, and otherwise with UnavailableError.
 */
export interface ObjectStore {
  /** The path or URL, for messages. It holds no secret. */
  readonly location: string
  /** Stores an object durably. Nobody ever sees a part of it. An error of `content` is passed on as it is. */
  put(name: string, content: Content): Promise<void>
  /** Reads an object. Throws MissingObjectError if there is none. */
  get(name: string): AsyncIterable<Uint8Array>
  /** Lists the objects directly in a folder, in any order. A folder that does not exist is empty. Never returns only a part. */
  list(folder: string): Promise<StoredObject[]>
  /** Lists the names of the folders at the top. */
  folders(): Promise<string[]>
  /** Deletes an object, if it exists. */
  delete(name: string): Promise<void>
}

/** An object is not there. It may have been merged into another one since it was listed. */
export class MissingObjectError extends UnavailableError {
  constructor(store: ObjectStore, name: string) {
    super(`${store.location}/${name} no longer exists.`)
  }
}
