import type { JobInfo } from '../../coordination/job-record.ts'
import type { Bytes } from '../keys/types.ts'

export interface JobsApi {
  /** `from` is empty at first, and then the previous response's `next`. */
  jobs(request: { readonly prefix: Bytes; readonly from: Bytes }): JobBatch
  /** `incomplete` is true if a quota may keep failed and running jobs out of the list. It needs a leader. */
  checkJobs(request: { readonly prefix: Bytes }): { readonly incomplete: boolean }
}

/** The jobs that the caller may read in a part of the prefix. There may be none, even if more follow. */
export interface JobBatch {
  readonly jobs: readonly JobInfo[]
  /** Undefined at the end of the prefix. */
  readonly next?: Bytes | undefined
}
