import { growingPages } from '../../../client/keys/page-growth.ts'
import type { ScanOptions } from '../../../client/keys/scan.ts'
import { HAS_NO_RATE_LIMITS } from '../../../client/network/rate-limit-probe.ts'
import { BalsaError, PermissionDeniedError } from '../../../common/errors.ts'
import { messageOf } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { type Call, printExitReason } from '../../with-client.ts'

const MIN_TIMEOUT_MS = 4000

/** A hint delays a result that is already known, so it gets at most this timeout, of which a lookup takes half. */
const MAX_HINT_TIMEOUT_MS = 2000

const probes = new WeakMap<Call, Promise<boolean>>()

/** True if a command may read more than it needs, because that uses up no rate limit. */
export function mayReadExtra(call: Call): Promise<boolean> {
  if (!probes.has(call))
    probes.set(call, call.client[HAS_NO_RATE_LIMITS](lookupTimeoutMs(call), call.options.signal))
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

/** Like `tryLookup`, for requests that count against rate limits. If the cluster has any, it makes none. */
export function tryExtraRead<Result>(
  call: Call,
  subject: string,
  read: (call: Call) => Promise<Result>,
): Promise<Result | undefined> {
  return tryLookup(call, subject, async (brief) => ((await mayReadExtra(call)) ? read(brief) : undefined))
}

/** Mentions `--prefix` if a missing key is a prefix of other keys. A failed lookup only omits the hint. */
export async function suggestPrefix(
  call: Call,
  prefix: Uint8Array,
  verb: string,
  revision: number,
): Promise<void> {
  if (call.options.json) return
  const timeoutMs = Math.min(call.options.timeoutMs, MAX_HINT_TIMEOUT_MS)
  const first = await tryExtraRead(
    { ...call, options: { ...call.options, timeoutMs }, warnAtEnd: () => {} },
    'whether other keys start with this prefix',
    ({ client, options }) =>
      client
        .scan({ prefix }, { ...callOptions(options), revision, limit: 1, keysOnly: true })
        [Symbol.asyncIterator]()
        .next(),
  )
  if (first !== undefined && !first.done)
    await printExitReason(call, `other keys start with this prefix; add --prefix to ${verb} all of them`)
}

function lookupTimeoutMs({ options }: Call): number {
  return Math.ceil(options.timeoutMs / 2)
}
