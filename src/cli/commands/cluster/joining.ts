import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { NodeConfig } from '../../../config/config.ts'
import { DamagedDataError, OlderCopyError, DiskFullError } from '../../../common/errors.ts'
import type { Joiner } from '../../../server/joiner.ts'
import { decodeChecked } from '../../../storage/checked-file.ts'
import { IDENTITY_FILE } from '../../../storage/identity.ts'
import { setAsideCopies, setDirectoryAside } from '../../../storage/recovery/set-aside.ts'

/** A disk that keeps damaging data needs an operator, and each copy takes as much space as the data. */
const MAX_DAMAGED_COPIES = 3

/**
 * Moves the data out of the way if the error says that it is damaged or was replaced, and the other nodes have shown
 * that they are a majority without it. Resolves to true if the node can now start again with an empty directory.
 */
export async function setDataAside(
  cause: unknown,
  { dataDir }: NodeConfig,
  joiner: Joiner,
  logger: Logger,
): Promise<boolean> {
  const isRetired = cause instanceof OlderCopyError && cause.retired
  if (!isRetired && !(cause instanceof DamagedDataError)) return false
  const clusterId = await clusterIdIn(dataDir)
  // Only an operator can bring back the directories that replaced a majority, so there is nothing to wait for.
  if (isRetired && (await joiner.checkMajority(clusterId)) !== undefined) return false
  const state = isRetired ? 'outdated' : 'damaged'
  try {
    const copies = await setAsideCopies(dataDir)
    if (copies.length >= MAX_DAMAGED_COPIES) {
      const message = `self-repair has already kept ${copies.length} damaged copies`
      logger.error({ copies }, `${message}: check the disk, delete them, and restart the node`)
      return false
    }
    logger.error({ err: cause }, `this node's data is ${state}, and will be replaced from the other nodes`)
    if (!(await joiner.awaitMajority(clusterId))) return false
    const path = await setDirectoryAside(dataDir)
    logger.warn({ path }, `moved the ${state} data to ${path}: delete it once this node is ready again`)
    return true
  } catch (error) {
    logger.error({ err: error }, 'cannot move the damaged data aside')
    return false
  }
}

/** Resolves to undefined if the damage includes the identity. */
async function clusterIdIn(dataDir: string): Promise<Uint8Array | undefined> {
  const identity = await readFile(join(dataDir, IDENTITY_FILE)).then(decodeChecked, () => undefined)
  const { clusterId } = (identity ?? {}) as { clusterId?: unknown }
  return typeof clusterId === 'string' ? Buffer.from(clusterId, 'hex') : undefined
}

/** If the disk is full and holds data that was set aside, returns an error that names it. Otherwise returns `cause`. */
export async function withCopiesNamed(cause: unknown, { dataDir }: NodeConfig): Promise<unknown> {
  const copies = cause instanceof DiskFullError ? await setAsideCopies(dataDir).catch(() => []) : []
  if (copies.length === 0) return cause
  const advice = `Data that was set aside takes up space: if the other nodes are healthy, delete ${copies.join(' and ')}.`
  return new DiskFullError(`${(cause as Error).message} ${advice}`, { cause })
}
