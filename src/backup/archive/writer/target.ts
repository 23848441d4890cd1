import { isAbsolute, resolve, sep } from 'node:path'
import { waitAtMost, timeOfDay } from '../../../common/clock.ts'
import { diagnosisOf, InvalidArgumentError, UnavailableError } from '../../../common/errors.ts'
import type { ArchiveStatus, SetArchiveRequest } from '../../../wire/recovery/archive.ts'
import {
  ARCHIVE_DIR_NAME,
  type ArchiveSettings,
  newArchiveDirName,
} from '../../../wire/recovery/archive-and-standby.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import type { ArchiverDeps } from './archiver.ts'

/** How long a new target has to respond. */
const PROBE_TIMEOUT_MS = 15_000

/**
 * Tests every operation that the archiver needs on a target, and chooses the cluster's directory there. Throws a
 * BalsaError.
 */
export async function tryTarget(
  { location: target, keepMs, plaintext, recipients = [] }: SetArchiveRequest,
  current: ArchiveSettings | undefined,
  { author, clock, dataDir, openStore, replica }: ArchiverDeps & { readonly dataDir: string },
): Promise<Pick<ArchiveStatus, 'credentials' | 'endpoint' | 'folder' | 'location'>> {
  const controller = new AbortController()
  const store = await openStore(target, { signal: controller.signal })
  const { location } = store
  if (isAbsolute(location) && !isAbsolute(target))
    throw new InvalidArgumentError('Specify s3://BUCKET/PATH or the absolute path of a directory.')
  if ((location + sep).startsWith(resolve(dataDir) + sep))
    throw new InvalidArgumentError(
      'An archive inside the data directory would be lost along with it. Choose another directory.',
    )
  if (current !== undefined && current.location !== location)
    throw new InvalidArgumentError(
      `The cluster already archives to ${current.location}. Run \`balsa archive stop\` first.`,
    )

  let problem: Error | undefined = new UnavailableError(
    `${location} did not respond within ${PROBE_TIMEOUT_MS / 1000} s.`,
  )
  let description = { endpoint: '', credentials: '' }
  // A stop or a restore forgets the settings, and the defaults may protect less.
  const usesDefaults = current === undefined && (keepMs === 0 || (!plaintext && recipients.length === 0))
  let earlier: string | undefined
  const probed = probe(store, replica.randomBytes(8))
    .then(async () => {
      if (usesDefaults) earlier = (await store.directories()).find((name) => ARCHIVE_DIR_NAME.test(name))
      problem = undefined
      description = (await store.describe?.().catch(() => undefined)) ?? description
    })
    .catch((error: Error) => void (problem = error))
  await waitAtMost(clock, PROBE_TIMEOUT_MS, probed)
  controller.abort()
  if (earlier !== undefined)
    throw new InvalidArgumentError(
      `${location} already holds an archive (${earlier}), whose settings do not carry over. ` +
        'Specify the retention (--keep), and either public keys (--encrypt-to) or no encryption (--no-encryption).',
    )
  if (problem === undefined)
    return {
      ...description,
      location,
      folder:
        current?.folder ?? newArchiveDirName(author.clusterName, timeOfDay(clock), replica.randomBytes(4)),
    }
  // An error from the target must not look as if the cluster had denied the user access.
  const ErrorClass = problem instanceof UnavailableError ? UnavailableError : InvalidArgumentError
  throw new ErrorClass(
    `${author.nodeId} cannot write an archive there, so nothing was changed. ${problem.message}`,
    { diagnosis: diagnosisOf(problem) },
  )
}

async function probe(store: ObjectStore, content: Uint8Array): Promise<void> {
  const name = `probe-${Buffer.from(content).toString('hex')}`
  await store.put(name, [content])
  try {
    const isListed = (await store.list('')).some((object) => object.name === name)
    const chunks: Uint8Array[] = []
    if (isListed) for await (const chunk of store.get(name)) chunks.push(chunk)
    if (!Buffer.concat(chunks).equals(content))
      throw new InvalidArgumentError(`${store.location} did not return the data that was written to it.`)
  } finally {
    await store.delete(name)
  }
}
