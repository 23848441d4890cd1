import type { KeyEntry } from '../../wire/types.ts'
import { type Bytes, CALL_OPTIONS, type CallOptions, checkOptions, checkTimeout } from '../calls/arguments.ts'
import type { ClientDeps } from '../deps.ts'
import { promiseOf } from '../calls/promise.ts'
import type { Entry } from '../calls/results.ts'

/** See `BalsaClient.touch`. */
export function touch(deps: ClientDeps, key: Bytes, given?: CallOptions): Promise<Entry | undefined> {
  const { namespace, requests, runtime, timeoutMs } = deps
  return promiseOf('touch', key, (resolve, reject) => {
    const keys = [namespace.lookupKey(key)]
    const options = { ...checkOptions(given, CALL_OPTIONS) }
    const limitMs = checkTimeout(options.timeoutMs ?? timeoutMs)
    const deadline = runtime.clock.now() + limitMs
    const remainingMs = (): number => Math.max(1, Math.ceil(deadline - runtime.clock.now()))
    const read = (): Promise<KeyEntry | undefined> =>
      new Promise((complete, fail) => {
        const call = { ...options, timeoutMs: Math.min(limitMs, remainingMs()) }
        requests.read('get', keys, undefined, call, ({ entries }) => complete(entries[0]), fail)
      })
    const renew = (lease: bigint): Promise<boolean> =>
      new Promise((complete, fail) => {
        // With etcd's rules, a user who can only read the key cannot keep it alive.
        const query = { leases: [lease], renew: true, keys: false, etcdRules: true }
        requests.queryLeases(
          query,
          remainingMs(),
          ([status]) => complete(Boolean(status?.ttlMs)),
          fail,
          options,
        )
      })
    read()
      // If the lease is gone, the key has either expired or been rewritten with the writer's own time to live.
      .then(async (found) => (!found?.lease || (await renew(found.lease)) ? found : read()))
      .then((found) => resolve(found && namespace.entry(found)), reject)
  })
}
