/** gRPC status codes (https://grpc.io/docs/guides/status-codes/). Defined here so that clients do not need grpc-js. */
export const status = Object.freeze({
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
})

const NAMES = new Map<number, string>(Object.entries(status).map(([name, code]) => [code, name]))

/** The name of a status, such as UNAVAILABLE. */
export function statusName(code: number): string {
  return NAMES.get(code) ?? `status ${code}`
}

/** These codes say nothing that the details of a failure do not. */
const UNSPECIFIC: ReadonlySet<number> = new Set([
  status.UNAVAILABLE,
  status.INTERNAL,
  status.UNKNOWN,
  status.CANCELLED,
  status.FAILED_PRECONDITION,
])

export function describeStatus({
  code,
  details,
}: {
  readonly code: number
  readonly details: string
}): string {
  return UNSPECIFIC.has(code) ? details : `${details} (${statusName(code)})`
}
