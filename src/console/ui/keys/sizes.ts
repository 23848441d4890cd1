import { formatBytes } from '../../../common/format.ts'
import type { Bytes, Sizes } from '../../keys/types.ts'

/** Formats the size of a folder directly under `prefix`. Empty if the folder is newer than the measurement. */
export function folderSize({ folders, maxUnlistedBytes }: Sizes, prefix: Bytes, folder: Bytes): string {
  // A measurement ends a folder at every colon, even where the tree continues to the next slash.
  const name = prefix + /^[^/:]*./s.exec(folder.slice(prefix.length))![0]
  const bytes = folders.find((each) => each.key === name)?.bytes
  if (bytes !== undefined) return formatBytes(bytes)
  return maxUnlistedBytes === undefined ? '' : `≤ ${formatBytes(maxUnlistedBytes)}`
}

/** Formats the size of all keys with a prefix, and of their history. */
export function totalSize({ bytes, historyBytes }: Sizes): string {
  return formatBytes(bytes) + (historyBytes > 0 ? ` · ${formatBytes(historyBytes)} of history` : '')
}
