import { growingPages } from '../../../client/keys/page-growth.ts'
import type { ScanOptions } from '../../../client/keys/scan.ts'
import { HAS_NO_RATE_LIMITS } from '../../../client/network/rate-limit-probe.ts'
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
