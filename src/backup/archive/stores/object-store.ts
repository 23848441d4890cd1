import { UnavailableError } from '../../../common/errors.ts'

/** A sequence of chunks. The producer must not modify a chunk after yielding it. */
export type Content = Iterable<Uint8Array> | AsyncIterable<Uint8Array>

export interface StoredObject {
  /** The full name, with slashes between directories. */
  readonly name: string
  readonly bytes: number
}

/**
 * A store for immutable objects: a directory, or a path in a bucket. Methods fail with PermissionDeniedError or
 * InvalidArgumentError if an operator has to intervene, and with UnavailableError otherwise.
 */
export interface ObjectStore {
  /** The path or URL, for messages. Contains no secrets. */
  readonly location: string
  /** How many objects are worth reading or deleting at a time. Default: 1. */
  readonly concurrency?: number
  /**
   * Stores an object durably and atomically. Errors thrown by `content` propagate unchanged.
   *
   * @param estimatedBytes the approximate size, without which S3 is limited to 78 GiB
   */
  put(name: string, content: Content, estimatedBytes?: number): Promise<void>
  /** Reads an object. Throws MissingObjectError if it does not exist. */
  get(name: string): AsyncIterable<Uint8Array>
  /**
   * Lists the objects directly in a directory, in any order. A missing directory counts as empty. Never returns a
   * partial listing.
   */
  list(dir: string): Promise<StoredObject[]>
  /** Lists the names of the top-level directories. */
  directories(): Promise<string[]>
  /** Deletes an object, if it exists. */
  delete(name: string): Promise<void>
  /**
   * For a remote store: the server's URL, and a short name for the source of the credentials, such as `environment`,
   * `profile backup` or `instance role`. Contains no secrets, and sends no request.
   */
  describe?(): Promise<{ endpoint: string; credentials: string }>
}

/** The object does not exist. It may have been merged into another one since it was listed. */
export class MissingObjectError extends UnavailableError {
  constructor(store: ObjectStore, name: string) {
    super(`${store.location}/${name} no longer exists.`)
  }
}
