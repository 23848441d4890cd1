import type { KeyEntry } from '../../wire/types.ts'
import { type Bytes, CALL_OPTIONS, type CallOptions, checkOptions, checkTimeout } from '../calls/arguments.ts'
import type { ClientDeps } from '../deps.ts'
import { promiseOf } from '../calls/promise.ts'
import type { Entry } from '../calls/results.ts'

/** See `BalsaClient.touch`. */
export function touch(deps: ClientDeps, key: Bytes, options?: CallOptions): Promise<Entry | undefined> {
  const { namespace, requests, runtime, timeoutMs } = deps
  return promiseOf('touch', key, (resolve, reject) => {
    const keys = [namespace.lookupKey(key)]
    const limitMs = checkTimeout(checkOptions(options, CALL_OPTIONS)?.timeoutMs ?? timeoutMs)
    const deadline = runtime.clock.now() + limitMs
    const remainingMs = (): number => Math.max(1, Math.ceil(deadline - runtime.clock.now()))
    const read = (next: (found: KeyEntry | undefined) => void): void => {
      const call = { ...options, timeoutMs: Math.min(limitMs, remainingMs()) }
      requests.read('get', keys, undefined, call, ({ entries }) => next(entries[0]), reject)
    }
    const complete = (found: KeyEntry | undefined): void => resolve(found && namespace.entry(found))
    read((found) => {
      if (!found?.lease) return complete(found)
      // With etcd's rules, a user who can only read the key cannot keep it alive.
      const query = { leases: [found.lease], renew: true, keys: false, etcdRules: true }
      // If the lease is gone, the key has either expired or been rewritten with the writer's own time to live.
      requests.queryLeases(
        query,
        remainingMs(),
        ([lease]) => (lease?.ttlMs ? complete(found) : read(complete)),
        reject,
        options,
      )
    })
  })
}
