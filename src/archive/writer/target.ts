import { randomBytes } from 'node:crypto'
import { isAbsolute, resolve, sep } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { atMost, type Clock, timeOfDay } from '../../clock.ts'
import { InvalidArgumentError, UnavailableError } from '../../errors.ts'
import type { ArchiveSettings } from '../../wire/mirroring.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { openStore } from '../stores/open.ts'
import type { BaseAuthor } from './base.ts'

/** The time that a new target has to answer, in milliseconds. */
const TRIAL_MS = 15_000

/** Tries everything that the archiver will do at a target, and chooses the cluster's folder there. Throws a BalsaError. */
export async function tryTarget(
  target: string,
  current: ArchiveSettings | undefined,
  {
    author,
    clock,
    dataDir,
  }: { readonly author: BaseAuthor; readonly clock: Clock; readonly dataDir: string },
): Promise<Pick<ArchiveSettings, 'folder' | 'location'>> {
  const ended = new AbortController()
  const store = await openStore(target, { signal: ended.signal })
  const { location } = store
  if (isAbsolute(location) && !isAbsolute(target))
    throw new InvalidArgumentError('Give s3://BUCKET/PATH, or the absolute path of a folder.')
  if ((location + sep).startsWith(resolve(dataDir) + sep))
    throw new InvalidArgumentError(
      'An archive in the data directory would be lost with it. Choose another folder.',
    )
  if (current !== undefined && current.location !== location)
    throw new InvalidArgumentError(
      `The cluster archives to ${current.location}. Run \`balsa archive stop\` first.`,
    )

  let problem: Error | undefined = new UnavailableError(
    `${location} did not answer within ${TRIAL_MS / 1000} s.`,
  )
  const tried = probe(store).then(
    () => void (problem = undefined),
    (error: Error) => void (problem = error),
  )
  await atMost(clock, TRIAL_MS, tried)
  ended.abort()
  if (problem === undefined) return { location, folder: current?.folder ?? newFolder(author.clusterName) }
  // A refusal by the target must not look as if the cluster had refused the user.
  const Refusal = problem instanceof UnavailableError ? UnavailableError : InvalidArgumentError
  throw new Refusal(
    `${author.nodeId} cannot write an archive there, so nothing was changed. ${problem.message}`,
  )
}

async function probe(store: ObjectStore): Promise<void> {
  const content = randomBytes(8)
  const name = `probe-${content.toString('hex')}`
  await store.put(name, [content])
  try {
    const isListed = (await store.list('')).some((object) => object.name === name)
    if (!isListed || !content.equals(await buffer(store.get(name))))
      throw new InvalidArgumentError(`${store.location} does not give back what was written to it.`)
  } finally {
    await store.delete(name)
  }
}

/** The random part keeps apart clusters that were founded under the same name. */
function newFolder(clusterName: string): string {
  const day = new Date(timeOfDay()).toISOString().slice(0, 10)
  return `${clusterName.replace(/[^\w-]/g, '_').slice(0, 64)}-${day}-${randomBytes(4).toString('hex')}`
}
