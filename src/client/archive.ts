import type { ArchiveStatus, SetArchiveRequest } from '../wire/archive.ts'
import { setArchiveMethod } from '../wire/services.ts'
import { askAsOperator, type OperatorOptions } from './operator-call.ts'

export type { ArchiveStatus }

/** Starts, changes or stops the archive. Rejects like `ask`. */
export function setArchive(request: SetArchiveRequest, options: OperatorOptions): Promise<ArchiveStatus> {
  return askAsOperator(setArchiveMethod, request, options)
}
