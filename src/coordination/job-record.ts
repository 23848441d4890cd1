// The keys of `runOnce`. Besides its lock, a job has two:
//
// - The record, `ID/done`, holds the fencing token of the run that succeeded, in decimal. It alone decides whether the
//   job runs. Nothing else is ever written to it.
// - The details, `ID.balsa-job`, describe the latest attempt in JSON. They are not under `ID/`, because they exist
//   before the job is done, and etcd's clients would wait for them as if they held the lock.

import { DETAILS_SUFFIX } from '../wire/keys/job-details.ts'

const RECORD_SUFFIX = '/done'

/** A listing keeps this many characters of a host or a message. Any writer of the key could store more. */
const MAX_TEXT_LENGTH = 255

/** Later times cannot be formatted with a four-digit year in every time zone. */
const MAX_TIME_MS = Date.UTC(9999, 0)

/** Of a failure's message, this many characters are kept. */
const MAX_MESSAGE_LENGTH = 200

/** The error message for starting a job with such an id. */
export const ID_ENDS_IN_SLASH =
  'a job id must not end in a slash: if a variable after it is not set, all runs would share the id'

export const JOB_STATES = Object.freeze(['running', 'done', 'failed'] as const)

export function recordKey(id: string): string {
  return id + RECORD_SUFFIX
}

export function isRecordKey(key: string): boolean {
  return key.endsWith(RECORD_SUFFIX)
}

export function detailsKey(id: string): string {
  return id + DETAILS_SUFFIX
}

/** The id of the job whose record or details would have this key, if any. */
export function jobIdOf(key: string): string | undefined {
  const suffix = [RECORD_SUFFIX, DETAILS_SUFFIX].find((each) => key.endsWith(each))
  return suffix === undefined || key === suffix ? undefined : key.slice(0, -suffix.length)
}

/** The id of the job whose details would have this key, if any. */
export function ownerOfDetails(key: string): string | undefined {
  return key.endsWith(DETAILS_SUFFIX) ? jobIdOf(key) : undefined
}

/** The token in a record. Undefined if the value is not a record. */
export function tokenIn(value: Uint8Array): number | undefined {
  const text = Buffer.from(value).toString('latin1')
  return /^\d+$/.test(text) ? Number(text) : undefined
}

/** The error message for a record's key that holds anything else. */
export function foreignRecord(id: string): string {
  return `the key ${JSON.stringify(recordKey(id))} exists, but is not the record of a job; use another id, or delete the key`
}

/** An attempt that did not finish a job. */
export interface JobFailure {
  /** The name and code of the task's error or, on request, the start of its message. */
  readonly message: string
  readonly host: string
  /** When the attempt started, in milliseconds since the Unix epoch. */
  readonly startedAtMs: number
}

/** The latest attempt at a job, as reported by its process. */
export interface JobAttempt {
  /** The number of attempts, including this one. */
  readonly attempts: number
  readonly host: string
  readonly pid: number
  /** In milliseconds since the Unix epoch, by the process's own clock. */
  readonly startedAtMs: number
  /** Set once the attempt has reported its end. */
  readonly durationMs?: number | undefined
  /** This attempt if it failed, or else the one before it. */
  readonly lastFailure?: JobFailure | undefined
}

/** The token in details that were written together with the lock's key. It stands for their own revision. */
export const TOKEN_IS_REVISION = 0

/** The value of the details key. */
export interface JobDetails extends JobAttempt {
  readonly state: 'running' | 'done' | 'failed'
  readonly token: number
  /** The lease of the id's lock, in hexadecimal. An attempt whose lock is gone is no longer running. */
  readonly lock: string
}

/** Undefined if the value is anything else, such as an application's own data. */
export function detailsIn(value: Uint8Array): JobDetails | undefined {
  let details: JobDetails
  try {
    details = Object(JSON.parse(Buffer.from(value).toString())) as JobDetails
  } catch {
    return undefined
  }
  const { state, token, lock, attempts, pid, durationMs = 0, lastFailure } = details
  const isValid =
    JOB_STATES.includes(state) &&
    [token, attempts, pid, durationMs].every(Number.isSafeInteger) &&
    typeof lock === 'string' &&
    /^[\da-f]{1,16}$/.test(lock) &&
    hasStart(details) &&
    (lastFailure === undefined || (typeof lastFailure?.message === 'string' && hasStart(lastFailure)))
  return isValid ? details : undefined
}

function hasStart({ host, startedAtMs }: JobFailure | JobAttempt): boolean {
  return typeof host === 'string' && Number.isInteger(startedAtMs) && Math.abs(startedAtMs) < MAX_TIME_MS
}

/** The last failure of a job whose latest attempt is over, even if that attempt could not report its end. */
function lastFailureOf({ state, host, startedAtMs, lastFailure }: JobDetails): JobFailure | undefined {
  if (state !== 'running') return lastFailure
  return { message: 'the process died, or lost its lock or its access to the cluster', host, startedAtMs }
}

/** The details of a new attempt, which holds the id's lock with `lease`. */
export function nextDetails(
  start: Pick<JobAttempt, 'host' | 'pid' | 'startedAtMs'>,
  token: number,
  lease: bigint,
  earlier: JobDetails | undefined,
): JobDetails {
  // If it is done but has no record, the job was forgotten.
  const unfinished = earlier?.state === 'done' ? undefined : earlier
  return {
    state: 'running',
    token,
    lock: lease.toString(16),
    attempts: (unfinished?.attempts ?? 0) + 1,
    ...start,
    lastFailure: unfinished && lastFailureOf(unfinished),
  }
}

/**
 * The details of a failed attempt, and a form for a full quota that is shorter than what it replaces. Left as running,
 * the attempt would be listed as having died.
 */
export function failureNotes(details: JobDetails, message: string): [full: JobDetails, brief: JobDetails] {
  const { host, startedAtMs } = details
  return [
    { ...details, lastFailure: { message: message.slice(0, MAX_MESSAGE_LENGTH), host, startedAtMs } },
    { ...details, durationMs: undefined, lastFailure: undefined },
  ]
}

/** A job that has been started, and is still remembered. */
export interface JobInfo {
  readonly id: string
  /** A job that is `failed` runs again at the next call. */
  readonly state: 'running' | 'done' | 'failed'
  /** The fencing token of the latest attempt. */
  readonly token: number
  /** The revision at which an attempt last started or reported its end. It orders jobs without relying on clocks. */
  readonly revision: number
  /** The lease with which the job is forgotten. Undefined if it is remembered forever. */
  readonly lease?: string | undefined
  /** Undefined if the job was run by release 0.3.0, or its details were turned off or refused. */
  readonly attempt?: JobAttempt | undefined
}

/** The `limit` jobs that started or ended last, the latest first. */
export function latestJobs(jobs: readonly JobInfo[], limit: number): JobInfo[] {
  // Imported jobs share a revision.
  return jobs.toSorted((a, b) => b.revision - a.revision || b.token - a.token).slice(0, limit)
}

interface JobEntry {
  readonly value: Uint8Array
  readonly modRevision: number
  /** In decimal. */
  readonly lease?: string | undefined
}

/** Reads keys, always at the same revision. */
export type JobReader = (keys: readonly string[]) => Promise<readonly (JobEntry | undefined)[]>

/**
 * Returns the job that a key stands for in the listing of a prefix, if any. Each job is listed under exactly one of its
 * keys. Reads only under the prefix, which may be all that the user can read.
 */
export async function jobAt(key: string, prefix: string, read: JobReader): Promise<JobInfo | undefined> {
  const id = jobIdOf(key)
  if (id === undefined || !recordKey(id).startsWith(prefix)) return undefined
  const [record, stored] = await read(
    [recordKey(id), detailsKey(id)].filter((each) => each.startsWith(prefix)),
  )
  const token = record && tokenIn(record.value)
  let details = stored && detailsIn(stored.value)
  if (details?.token === TOKEN_IS_REVISION) details = { ...details, token: stored!.modRevision }
  if (token !== undefined) {
    if (key !== recordKey(id)) return undefined
    const attempt = details?.token === token ? attemptOf(details, details.lastFailure) : undefined
    return { id, state: 'done', token, revision: record!.modRevision, lease: record!.lease, attempt }
  }
  // If only the record was deleted, the job is forgotten.
  if (key !== detailsKey(id) || details === undefined || details.state === 'done') return undefined
  const isRunning =
    details.state === 'running' && (await read([`${id}/${details.lock}`]))[0]?.lease !== undefined
  const attempt = attemptOf(details, isRunning ? details.lastFailure : lastFailureOf(details))
  const state = isRunning ? 'running' : 'failed'
  return { id, state, token: details.token, revision: stored!.modRevision, lease: stored!.lease, attempt }
}

function attemptOf(details: JobDetails, failure: JobFailure | undefined): JobAttempt {
  const { attempts, host, pid, startedAtMs, durationMs } = details
  const lastFailure = failure && {
    message: truncate(failure.message),
    host: truncate(failure.host),
    startedAtMs: failure.startedAtMs,
  }
  return { attempts, host: truncate(host), pid, startedAtMs, durationMs, lastFailure }
}

function truncate(text: string): string {
  return text.length > MAX_TEXT_LENGTH ? `${text.slice(0, MAX_TEXT_LENGTH)}…` : text
}
