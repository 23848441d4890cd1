import { growingPages } from '../../../client/keys/page-growth.ts'
import type { ScanOptions } from '../../../client/keys/scan.ts'
import { HAS_NO_RATE_LIMITS } from '../../../client/network/rate-limit-probe.ts'
import { BalsaError, PermissionDeniedError } from '../../../common/errors.ts'
import { messageOf } from '../../failure.ts'
import type { Call } from '../../with-client.ts'

const MIN_TIMEOUT_MS = 4000

const probes = new WeakMap<Call, Promise<boolean>>()

/** True if a command may read more than it needs, because that uses up no rate limit. */
export function mayReadExtra(call: Call): Promise<boolean> {
  if (!probes.has(call)) probes.set(call, call.client[HAS_NO_RATE_LIMITS](call.options.signal))
  return probes.get(call)!
}

/** Options for a scan that may be long. A short --timeout might not fit larger pages. */
export function longScan(call: Call): ScanOptions {
  if (call.options.timeoutMs < MIN_TIMEOUT_MS) return {}
  return growingPages(performance, () => mayReadExtra(call).catch(() => false))
}

/**
 * Runs a lookup that serves only a warning or a hint, and so must not fail the command. Resolves to undefined if it
 * fails, and says so unless the user lacks the permission.
 *
 * @param subject completes "could not check"
 * @param lookUp gets a shorter timeout, because the command's own requests must still wait out an outage
 */
export async function tryLookup<Result>(
  call: Call,
  subject: string,
  lookUp: (call: Call) => Promise<Result>,
): Promise<Result | undefined> {
  try {
    return await lookUp({ ...call, options: { ...call.options, timeoutMs: lookupTimeoutMs(call) } })
  } catch (error) {
    if (!(error instanceof BalsaError)) throw error
    if (!(error instanceof PermissionDeniedError))
      call.warnAtEnd?.(`could not check ${subject}: ${messageOf(error)}`)
    return undefined
  }
}

function lookupTimeoutMs({ options }: Call): number {
  return Math.ceil(options.timeoutMs / 2)
}
