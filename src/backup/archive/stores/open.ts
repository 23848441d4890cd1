import { InvalidArgumentError } from '../../../common/errors.ts'
import { DirectoryStore } from './directory-store.ts'
import type { ObjectStore } from './object-store.ts'
import type { S3Options } from './s3-bucket.ts'
import { S3Store } from './s3-store.ts'

/**
 * Opens `s3://bucket/path` or a directory, without accessing it yet. Throws InvalidArgumentError for any other
 * location.
 */
export async function openStore(location: string, options: S3Options = {}): Promise<ObjectStore> {
  if (location.startsWith('s3://')) return new S3Store(location, options)
  // The message omits the location, because a URL may contain a password.
  if (location === '' || /^[a-z][a-z\d+.-]+:\/|\0/i.test(location))
    throw new InvalidArgumentError('The archive location must be a directory or s3://BUCKET/PATH.')
  return new DirectoryStore(location, options.signal)
}
