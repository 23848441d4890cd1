import { InvalidArgumentError } from '../../errors.ts'
import { FolderStore } from './folder-store.ts'
import type { ObjectStore } from './object-store.ts'
import type { S3Options } from './s3-bucket.ts'

/** Opens `s3://bucket/path` or a folder, without touching it yet. Throws InvalidArgumentError for anything else. */
export async function openStore(location: string, options: S3Options = {}): Promise<ObjectStore> {
  if (location.startsWith('s3://')) {
    const { S3Store } = await import('./s3-store.ts')
    return new S3Store(location, options)
  }
  // The location is not repeated: a URL may have a password in it.
  if (location === '' || /^[a-z][a-z\d+.-]+:\/|\0/i.test(location))
    throw new InvalidArgumentError(
      'The archive location must be a directory or s3://BUCKET/PATH.',
    )
  return new FolderStore(location, options.signal)
}
