import type { Runtime } from './runtime.ts'
import type { Dispatcher } from './dispatch/dispatcher.ts'
import type { LeaseHolder } from './leases.ts'
import type { Requests } from './requests.ts'
import type { Reporter } from './monitoring/reporter.ts'
import type { Namespace } from './namespace.ts'
import type { Addresses } from './dispatch/endpoints.ts'
import type { FollowedCluster } from './dispatch/followed-cluster.ts'
import type { OpenWatches } from './watch.ts'
import type { Updates } from './updates.ts'

/** A client's dependencies. Its namespaces share everything except `namespace`. */
export interface ClientDeps {
  readonly addresses: Addresses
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
}
