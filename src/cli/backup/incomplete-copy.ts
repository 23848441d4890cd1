import { Option } from 'commander'
import type { SnapshotMeta } from '../../storage/snapshot/snapshot.ts'
import { IncompleteCopyError } from '../failure.ts'

type ArchiveAndStandby = SnapshotMeta['archiveAndStandby']

/** The flag that accepts a standby's incomplete copy, which may be the only copy left. */
export interface IncompleteFlag {
  readonly allowIncomplete?: boolean
}

/** The command-line option for `IncompleteFlag`. */
export function allowIncompleteOption(): Option {
  return new Option(
    '--allow-incomplete',
    'accept data from a standby that has not finished copying its source',
  )
}

/** Returns a warning if the state is a standby's incomplete copy, otherwise undefined. */
export function incompleteWarning({ following }: ArchiveAndStandby, name: string): string | undefined {
  if (following?.copyingAfter === undefined) return undefined
  return `${name} holds a standby's incomplete copy of ${following.source}, so keys may be missing or outdated.`
}

/** Throws IncompleteCopyError for a standby's incomplete copy, unless the flag accepts it. */
export function checkComplete(
  archiveAndStandby: ArchiveAndStandby,
  name: string,
  { allowIncomplete }: IncompleteFlag,
): void {
  const warning = incompleteWarning(archiveAndStandby, name)
  if (warning === undefined || allowIncomplete === true) return
  throw new IncompleteCopyError(`${warning} Use another copy, or accept this one with --allow-incomplete.`)
}
