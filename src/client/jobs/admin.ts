import { InvalidArgumentError, LockedError } from '../../common/errors.ts'
import {
  detailsIn,
  detailsKey,
  jobAt,
  type JobInfo,
  type JobReader,
  recordKey,
} from '../../coordination/job-record.ts'
import { CALL_OPTIONS, type CallOptions, checkCount, checkOptions } from '../calls/arguments.ts'
import { firstInQueue } from '../locks/queue.ts'
import { checkJobId, isDone, isRecord, type JobClient, readDetails } from './keys.ts'
import { pacedByDefault } from '../calls/pacing.ts'

export type { JobAttempt, JobFailure, JobInfo } from '../../coordination/job-record.ts'
/** @internal */
export { JOB_STATES, jobIdOf, latestJobs, ownerOfDetails } from '../../coordination/job-record.ts'

export interface JobsOptions extends CallOptions {
  /** Continue after the job with this id, which ended the previous page. */
  readonly after?: string | undefined
  /** Maximum number of jobs. Default: all. */
  readonly limit?: number | undefined
  /** Start with the last job. */
  readonly reverse?: boolean | undefined
}

const JOBS_OPTIONS = new Set([...CALL_OPTIONS, 'after', 'limit', 'reverse'])

/** The number of keys whose jobs are read concurrently. */
const BATCH_SIZE = 200

/** @internal */
export async function* listJobs(
  client: JobClient,
  prefix: string,
  options: JobsOptions | undefined,
  assertActive: () => void,
): AsyncGenerator<JobInfo> {
  if (typeof prefix !== 'string') throw new InvalidArgumentError('the prefix must be a string')
  const { after, limit, reverse, ...call } = checkOptions(options, JOBS_OPTIONS) ?? {}
  let remaining = limit === undefined ? Infinity : checkCount('limit', limit)
  const afterKey = after ? await listedKeyOf(client, after, call) : undefined
  const scan = client.scan({ prefix }, { ...call, after: afterKey, reverse, keysOnly: true })
  const read: JobReader = async (keys) =>
    (await client.read(keys, pacedByDefault({ ...call, revision: scan.revision }))).entries
  async function* jobsAt(keys: readonly string[]): AsyncGenerator<JobInfo> {
    for (const job of await Promise.all(keys.map((key) => jobAt(key, prefix, read)))) {
      if (job === undefined || job.id === after || remaining-- <= 0) continue
      assertActive()
      yield job
    }
    assertActive()
  }
  const batch: string[] = []
  for await (const { keyText } of scan) {
    batch.push(keyText)
    if (batch.length === BATCH_SIZE) yield* jobsAt(batch.splice(0))
    if (remaining <= 0) return
  }
  yield* jobsAt(batch)
}

/** A finished job is listed under its record, and any other under its details. */
async function listedKeyOf(client: JobClient, id: string, call: CallOptions): Promise<string> {
  checkJobId(id)
  return (await isDone(client, id, call)) ? recordKey(id) : detailsKey(id)
}

/** @internal */
export async function forgetJob(
  client: JobClient,
  id: string,
  options?: CallOptions,
): Promise<{ forgotten: boolean }> {
  checkJobId(id)
  const call = pacedByDefault({ ...checkOptions(options, CALL_OPTIONS) })
  for (;;) {
    const [{ entries }, details] = await Promise.all([
      client.read([recordKey(id)], call),
      readDetails(client, id, call),
    ])
    const [record] = entries
    // Its details hold the room for its record.
    if (!isRecord(id, record) && (await firstInQueue(client, id, call)) !== undefined)
      throw new LockedError(`job ${JSON.stringify(id)} is running; stop it or wait for its end`)
    const hasDetails = details !== undefined && detailsIn(details.value) !== undefined
    if (record === undefined && !hasDetails) return { forgotten: false }
    const keys = [{ key: recordKey(id), modRevision: record?.modRevision ?? 0 }]
    if (hasDetails) keys.push({ key: detailsKey(id), modRevision: details.modRevision })
    const then = keys.map(({ key }) => ({ delete: key }))
    if ((await client.transaction({ if: keys, then }, call)).succeeded) return { forgotten: true }
  }
}
