import type { Runtime } from './network/runtime.ts'
import type { Dispatcher } from './dispatch/dispatcher.ts'
import type { LeaseHolder } from './leases/leases.ts'
import type { Requests } from './calls/requests.ts'
import type { Reporter } from './monitoring/reporter.ts'
import type { Namespace } from './calls/namespace.ts'
import type { Topology } from './search/topology.ts'
import type { FollowedCluster } from './dispatch/followed-cluster.ts'
import type { OpenWatches } from './watches/watch.ts'
import type { Updates } from './keys/updates.ts'
import type { RunningTasks } from './locks/exclusive.ts'
import type { QueueDeps } from './locks/queue.ts'
import { type PagedScan, type Range, rangeAfterKey, rangeToRead, type ScanOptions } from './keys/scan.ts'
import { resultOf } from './calls/promise.ts'
import type { ReserveUse } from '../wire/commands/grant-lease.ts'
import { NO_BYTES } from '../wire/encoding/protobuf.ts'
import type { RangeQuery } from '../wire/keys/range.ts'
import type { KeyEntry } from '../wire/types.ts'

/** A client's dependencies. Its namespaces share everything except `namespace`. */
export interface ClientDeps {
  readonly topology: Topology
  readonly cluster: FollowedCluster
  readonly timeoutMs: number
  readonly namespace: Namespace
  readonly runtime: Runtime
  readonly reporter: Reporter
  readonly requests: Requests
  readonly dispatcher: Dispatcher
  readonly leases: LeaseHolder
  readonly watches: OpenWatches
  readonly updates: Updates
  readonly tasks: RunningTasks
}

export function queueDepsOf(
  deps: ClientDeps,
  kind: QueueDeps['kind'],
  reserve: ReserveUse = 'lock',
): QueueDeps {
  const { dispatcher, leases, namespace, reporter, runtime } = deps
  const requests = deps.requests.withoutFailFast()
  return {
    kind,
    namespace,
    requests,
    runtime,
    reporter,
    isClosed: () => dispatcher.closed,
    grant(id, terms) {
      const self = runtime.process?.()
      return leases.grantAs(
        id,
        terms,
        reserve,
        self && { ...self, sinceMs: Date.now(), isElection: kind === 'election' },
      )
    },
    ownerOf: (id, timeoutMs, signal) =>
      new Promise((resolve, reject) => {
        const query = { leases: [BigInt(id)], keys: true, keysAfter: NO_BYTES, renew: false }
        requests.queryLeases(query, timeoutMs, ([lease]) => resolve(lease?.owner), reject, { signal })
      }),
    scanCreated: (prefix, span, options) =>
      requests.scan('scan', namespace.range({ prefix }), options, span, (found) => namespace.entry(found)),
  }
}

/** Scans a range of the client's namespace. See `Requests.scan`. */
export function scanOf<Item>(
  { namespace, requests }: ClientDeps,
  method: string,
  range: Range,
  options: ScanOptions | undefined,
  overrides: Partial<RangeQuery>,
  convert: (namespace: Namespace, entry: KeyEntry) => Item,
): PagedScan<Item> {
  return resultOf(method, () => {
    const rest = rangeAfterKey(rangeToRead(range, namespace.limits), options ?? {}, namespace.limits)
    return requests.scan(method, namespace.range(rest), options, overrides, (found) =>
      convert(namespace, found),
    )
  })
}
