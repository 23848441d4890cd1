import { BalsaSource } from '../../../src/standby/balsa-source.ts'
import type { Source } from '../../../src/standby/source.ts'
import type { Dial } from '../../../src/rpc/message-stream.ts'
import type { Rng } from '../engine/rng.ts'
import type { Process } from '../engine/process.ts'
import { createClient } from '../workload/library.ts'
import type { RecoveryView } from './views.ts'

/** Opens whichever cluster runs at a site, as the source of a standby. */
export function openSource(
  world: RecoveryView,
  process: Process,
  site: string,
  prefix: Uint8Array,
  rng: Rng,
): Source {
  const { plan, network } = world
  const open = (dialer: typeof network.dialer): Source =>
    new BalsaSource(
      createClient(process, { plan, network: { dialer } }, world.idsAt(site), rng),
      prefix,
      process.clock,
    )
  if (!world.isEtcd(site)) return open(network.dialer.bind(network))

  // Unlike the client library, an etcd source never reconnects: it fails, and the standby opens a new one.
  const cluster = world.clusterAt(site)
  const fail = (): void => process.clock.soon(() => void source.close())
  const source = open((...settings): Dial => (address, path, listener) => {
    let isConnected = false
    const isReplaced = world.clusterAt(site) !== cluster
    if (isReplaced) fail()
    return network.dialer(...settings)(isReplaced ? 'nobody:7001' : address, path, {
      ...listener,
      message(bytes) {
        isConnected = true
        listener.message(bytes)
      },
      closed(reason) {
        if (isConnected) fail()
        listener.closed(reason)
      },
    })
  })
  return asEtcdSource(source)
}

/** Hides what etcd cannot report: the cluster's identity, and the times and TTLs of past changes. */
function asEtcdSource(source: Source): Source {
  return {
    async head() {
      const { clusterId, revision } = await source.head()
      return { clusterId, revision, ancestors: [] }
    },
    isProtected: () => source.isProtected(),
    entries: (revision) => source.entries(revision),
    async *changesAfter(revision) {
      for await (const batch of source.changesAfter(revision))
        yield batch.map((record) => ({ ...record, leases: [], span: undefined }))
    },
    leases: (ids) => source.leases(ids),
    close: () => source.close(),
  }
}
