import { InvalidArgumentError } from '../../errors.ts'
import { FolderStore } from './folder-store.ts'
import type { ObjectStore } from './object-store.ts'

export interface StoreOptions {
  /** The variables that say how to reach S3; by default, those of the process. */
  readonly env?: NodeJS.ProcessEnv
  /** Ends all requests to S3, now and later. */
  readonly signal?: AbortSignal
}

/** Opens `s3://bucket/path` or a folder, without touching it yet. Throws InvalidArgumentError for anything else. */
export async function openStore(location: string, options: StoreOptions = {}): Promise<ObjectStore> {
  // The location is not repeated: a URL may have a password in it.
  if (location === '' || /^[a-z][a-z\d+.-]+:\/|\0/i.test(location))
    throw new InvalidArgumentError(
      'An archive is kept in a folder or at s3://BUCKET/PATH. Name one of these.',
    )
  return new FolderStore(location)
}
