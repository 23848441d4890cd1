import { InvalidArgumentError, LockedError } from '../../common/errors.ts'
import {
  detailsIn,
  detailsKey,
  jobAt,
  type JobInfo,
  type JobReader,
  recordKey,
} from '../../coordination/job-record.ts'
import { type CallOptions, checkOptions } from '../calls/arguments.ts'
import { firstInQueue } from '../locks/queue.ts'
import { checkJobId, isRecord, type JobClient, readDetails } from './keys.ts'
import { pacedByDefault } from '../calls/pacing.ts'

export type { JobAttempt, JobFailure, JobInfo } from '../../coordination/job-record.ts'
/** @internal */
export { JOB_STATES, jobIdOf, latestJobs, ownerOfDetails } from '../../coordination/job-record.ts'

const CALL_OPTIONS = new Set(['timeoutMs', 'signal'])

/** The number of keys whose jobs are read concurrently. */
const BATCH_SIZE = 200

/** @internal */
export async function* listJobs(
  client: JobClient,
  prefix: string,
  options?: CallOptions,
): AsyncGenerator<JobInfo> {
  if (typeof prefix !== 'string') throw new InvalidArgumentError('the prefix must be a string')
  const call = checkOptions(options, CALL_OPTIONS)
  const scan = client.scan({ prefix }, { ...call, keysOnly: true })
  const read: JobReader = async (keys) =>
    (await client.read(keys, pacedByDefault({ ...call, revision: scan.revision }))).entries
  const jobsAt = async (keys: readonly string[]): Promise<JobInfo[]> =>
    (await Promise.all(keys.map((key) => jobAt(key, prefix, read)))).filter((job) => job !== undefined)
  const batch: string[] = []
  for await (const { keyText } of scan) {
    batch.push(keyText)
    if (batch.length === BATCH_SIZE) yield* await jobsAt(batch.splice(0))
  }
  yield* await jobsAt(batch)
}

/** @internal */
export async function forgetJob(
  client: JobClient,
  id: string,
  options?: CallOptions,
): Promise<{ forgotten: boolean }> {
  checkJobId(id)
  const call = pacedByDefault(checkOptions(options, CALL_OPTIONS) ?? {})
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
