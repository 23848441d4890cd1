import { OlderCopyError } from '../common/errors.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import type { Disk } from './disk.ts'

/**
 * The file that prevents a node from starting on its directory. If it is deleted, the node checks with its peers
 * again.
 */
const VERDICT_FILE = 'verdict'

/**
 * Durably records why no node may run on this directory, since the peer that detected the problem may be offline at
 * the next start. Rejects with DiskError or DiskFullError.
 */
export async function writeVerdict(
  disk: Disk,
  { displaced, finding, leftBehind, retired }: OlderCopyError,
): Promise<void> {
  const verdict = { leftBehind, finding, ...(retired && { retired }), ...(displaced && { displaced }) }
  await disk.replaceFile(VERDICT_FILE, encodeChecked(verdict))
}

/** Clears the verdict. Rejects with DiskError or DiskFullError. */
export async function clearVerdict(disk: Disk): Promise<void> {
  await disk.replaceFile(VERDICT_FILE, encodeChecked({}))
}

/** Reads why no node may run on this directory. Returns undefined if no reason is recorded. */
export async function readVerdict(disk: Disk): Promise<OlderCopyError | undefined> {
  const bytes = await disk.readFile(VERDICT_FILE)
  if (bytes === undefined) return undefined
  const value = decodeChecked(bytes)
  if (typeof value !== 'object' || value === null) {
    return new OlderCopyError(
      `${disk.path} must no longer be used, according to a peer. ` +
        `(The ${VERDICT_FILE} file, which has the details, is corrupt.)`,
    )
  }
  if (!('finding' in value) || typeof value.finding !== 'string') return undefined
  return new OlderCopyError(value.finding, {
    leftBehind: 'leftBehind' in value && value.leftBehind === true,
    retired: 'retired' in value && value.retired === true,
    displaced: 'displaced' in value && value.displaced === true,
  })
}
