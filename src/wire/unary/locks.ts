// The messages of locks.proto, which describes their fields.
import { bool, bytes, type Codec, message, string, stringEnum, uint, uint32 } from '../encoding/codec.ts'
import { leaseId } from '../keys/leases.ts'

/** The start of the paths of the service's methods. */
export const LOCKS_PATH = '/balsa.v1.Locks/'

export interface LockRequest {
  readonly name: string
  readonly lease: bigint
  readonly permits: number
  readonly value: Uint8Array
  readonly noWait: boolean
  /** An unknown mode counts as exclusive, as at a node that knows none. */
  readonly mode: 'exclusive' | 'shared'
}

export interface LockResponse {
  readonly key: Uint8Array
  readonly token: number
}

export interface UnlockRequest {
  readonly name: string
  readonly lease: bigint
  readonly token: number
}

export interface UnlockResponse {
  readonly released: boolean
}

export interface StartJobRequest {
  readonly id: string
  readonly lease: bigint
  readonly lock: string
  readonly rememberMs: number
  readonly rememberForever: boolean
  readonly noWait: boolean
}

const DECISIONS = Object.freeze(['unspecified', 'run', 'done', 'busy'] as const)

export interface StartJobResponse {
  readonly decision: (typeof DECISIONS)[number]
  readonly token: number
  readonly attempt: number
  readonly key: Uint8Array
  readonly handle: Uint8Array
}

export interface FinishJobRequest {
  readonly handle: Uint8Array
  readonly succeeded: boolean
  readonly failure: string
}

export interface FinishJobResponse {
  readonly held: boolean
}

export interface LocksMethod<Request, Response> {
  readonly path: string
  readonly request: Codec<Request>
  readonly response: Codec<Response>
}

export const lockMethod: LocksMethod<LockRequest, LockResponse> = Object.freeze({
  path: `${LOCKS_PATH}Lock`,
  request: message<LockRequest>({
    name: [1, string],
    lease: [2, leaseId],
    permits: [3, uint32],
    value: [4, bytes],
    noWait: [5, bool],
    mode: [6, stringEnum(['exclusive', 'shared'] as const, () => 'exclusive')],
  }),
  response: message<LockResponse>({ key: [1, bytes], token: [2, uint] }),
})

export const unlockMethod: LocksMethod<UnlockRequest, UnlockResponse> = Object.freeze({
  path: `${LOCKS_PATH}Unlock`,
  request: message<UnlockRequest>({ name: [1, string], lease: [2, leaseId], token: [3, uint] }),
  response: message<UnlockResponse>({ released: [1, bool] }),
})

const START_JOB_REQUEST = message<StartJobRequest>({
  id: [1, string],
  lease: [2, leaseId],
  lock: [3, string],
  rememberMs: [4, uint],
  rememberForever: [5, bool],
  noWait: [6, bool],
})

export const startJobMethod: LocksMethod<StartJobRequest, StartJobResponse> = Object.freeze({
  path: `${LOCKS_PATH}StartJob`,
  request: START_JOB_REQUEST,
  response: message<StartJobResponse>({
    decision: [1, stringEnum(DECISIONS, () => 'unspecified')],
    token: [2, uint],
    attempt: [3, uint],
    key: [4, bytes],
    handle: [5, bytes],
  }),
})

export const finishJobMethod: LocksMethod<FinishJobRequest, FinishJobResponse> = Object.freeze({
  path: `${LOCKS_PATH}FinishJob`,
  request: message<FinishJobRequest>({ handle: [1, bytes], succeeded: [2, bool], failure: [3, string] }),
  response: message<FinishJobResponse>({ held: [1, bool] }),
})

/**
 * The state of an attempt, which its caller carries from one node to another, possibly of the next release. It grants
 * nothing: every write is made with the caller's permissions.
 */
export interface JobHandle {
  readonly request: StartJobRequest
  readonly idToken: number
  /** The named lock's token, or else `idToken`. */
  readonly token: number
  /** The value of the details at the start, with its revision and lease. Empty if the job runs without them. */
  readonly details: Uint8Array
  readonly startRevision: number
  readonly detailsLease: bigint
}

export const jobHandle: Codec<JobHandle> = message<JobHandle>({
  request: [1, START_JOB_REQUEST],
  details: [2, bytes],
  startRevision: [3, uint],
  detailsLease: [4, leaseId],
  idToken: [5, uint],
  token: [6, uint],
})
