import { guarded } from '../../../common/error-handler.ts'
import type { Clock, Timer } from '../../../common/clock.ts'
import { memberIdOf } from '../node.ts'
import type { Message } from '../../../raft/messages.ts'
import type { NodeId } from '../../../raft/types.ts'
import type { Replica } from '../../../replica/replica.ts'
import { status } from '../../../rpc/status.ts'
import type { PeerChannels } from '../../../requests/peer-channels.ts'
import { encodePeerFrame, sizeHint } from '../../../wire/peers/message.ts'
import { NO_BYTES } from '../../../wire/encoding/protobuf.ts'
import { Buckets, EtcdCallMeter } from './call-meter.ts'
import {
  type HistogramMetric,
  type NumberMetric,
  type Reading,
  counter,
  gauge,
} from '../../../telemetry/metrics.ts'

const doubling = (first: number, count: number): number[] =>
  Array.from({ length: count }, (_, i) => first * 2 ** i)

/** etcd's buckets, in milliseconds. */
const DISK_BOUNDS_MS = doubling(1, 14)
const ROUND_TRIP_BOUNDS_MS = doubling(0.1, 16)

const PROBE_INTERVAL_MS = 1000
const PROBE_TIMEOUT_MS = 5000

/** No release serves this path, so every release responds at no cost, with UNIMPLEMENTED. */
const PROBE_PATH = '/balsa.v1.Raft/RoundTrip'

/**
 * Memory counts toward the quota from this share of its budget on. Below it, the size of the index says too little
 * about how far the data can grow.
 */
const MEMORY_QUOTA_FROM_RATIO = 0.8

export interface EtcdMetricsDeps {
  readonly replica: Pick<Replica, 'events' | 'view'>
  readonly channels: Pick<PeerChannels, 'to'>
  readonly clock: Clock
  readonly minFreeBytes: number
}

interface PeerTally {
  /** The member ID, in hexadecimal as in etcd's labels. */
  readonly label: string
  readonly roundTrips: Buckets
  isConnected: boolean
  sentBytes: number
  receivedBytes: number
  failures: number
}

/**
 * The metrics that etcd's standard alert rules and dashboard query, under etcd's names. It exists only with
 * `--etcd-metrics on`. docs/metrics.md lists where the meanings differ.
 */
export class EtcdMetrics {
  readonly calls: EtcdCallMeter
  readonly #deps: EtcdMetricsDeps
  readonly #logSyncs = new Buckets(DISK_BOUNDS_MS)
  readonly #stateWrites = new Buckets(DISK_BOUNDS_MS)
  #peers = new Map<NodeId, PeerTally>()
  #timer: Timer | undefined

  constructor(deps: EtcdMetricsDeps) {
    this.#deps = deps
    this.calls = new EtcdCallMeter(deps.clock)
    const { events } = deps.replica
    events.synced.observe((ms) => this.#logSyncs.add(ms))
    events.checkpointed.observe((ms, batches) => this.#stateWrites.add(ms / batches, batches))
    events.stepped.observe((inputs, { messages, messagesAfterWrite }) => {
      for (const input of inputs) if (input.type === 'message') this.#received(input.message)
      for (const message of messages) this.#sent(message)
      for (const message of messagesAfterWrite) this.#sent(message)
    })
    this.#timer = deps.clock.after(0, () => this.#probePeers())
  }

  close(): void {
    this.#timer?.cancel()
  }

  get metrics(): readonly (NumberMetric | HistogramMetric)[] {
    const byPeer =
      <Value>(read: (peer: PeerTally) => Value) =>
      () =>
        [...this.#peers.values()].map((peer) => [read(peer), peer.label] as const)
    return [
      gauge('etcd_server_has_leader', '1 if this node knows a leader', ({ view }) =>
        Number(view.leader !== undefined),
      ),
      gauge('etcd_server_is_leader', '1 if this node is the leader', ({ view }) =>
        Number(view.role === 'leader'),
      ),
      counter(
        'etcd_server_leader_changes_seen_total',
        'Leader changes seen by this node',
        ({ view }) => view.leaderChanges,
      ),
      {
        name: 'etcd_disk_wal_fsync_duration_seconds',
        type: 'histogram',
        boundsMs: DISK_BOUNDS_MS,
        help: 'Time to write and sync a log batch',
        read: () => [[this.#logSyncs]],
      },
      {
        name: 'etcd_disk_backend_commit_duration_seconds',
        type: 'histogram',
        boundsMs: DISK_BOUNDS_MS,
        help: 'Time to write a batch of a checkpoint, averaged per checkpoint',
        read: () => [[this.#stateWrites]],
      },
      gauge('etcd_mvcc_db_total_size_in_bytes', 'State size on disk', ({ disk }) => disk?.stateBytes),
      gauge(
        'etcd_mvcc_db_total_size_in_use_in_bytes',
        'State size on disk, without what is waiting to be reclaimed',
        ({ disk }) => disk && Math.max(0, disk.stateBytes - disk.stateSpace.reclaimableBytes),
      ),
      gauge(
        'etcd_server_quota_backend_bytes',
        'State size at which writes would be refused for lack of disk space or memory',
        (reading) => quotaOf(reading, this.#deps.minFreeBytes),
      ),
      {
        name: 'etcd_network_peer_sent_bytes_total',
        type: 'counter',
        labels: ['To'],
        help: 'Bytes of Raft messages sent to a peer',
        read: byPeer(({ sentBytes }) => sentBytes),
      },
      {
        name: 'etcd_network_peer_received_bytes_total',
        type: 'counter',
        labels: ['From'],
        help: 'Bytes of Raft messages received from a peer',
        read: byPeer(({ receivedBytes }) => receivedBytes),
      },
      {
        name: 'etcd_network_peer_sent_failures_total',
        type: 'counter',
        labels: ['To'],
        help: 'Probes, one per second, that did not reach a peer',
        read: byPeer(({ failures }) => failures),
      },
      {
        name: 'etcd_network_peer_round_trip_time_seconds',
        type: 'histogram',
        labels: ['To'],
        boundsMs: ROUND_TRIP_BOUNDS_MS,
        help: 'Round-trip time of probes to a peer',
        read: byPeer(({ roundTrips }) => roundTrips),
      },
      ...this.calls.metrics,
    ]
  }

  #sent(message: Message): void {
    const peer = this.#peers.get(message.to)
    if (peer?.isConnected === true) peer.sentBytes += sizeOf(message)
  }

  #received(message: Message): void {
    const peer = this.#peers.get(message.from)
    if (peer !== undefined) peer.receivedBytes += sizeOf(message)
  }

  /** Followers exchange no Raft messages, so only probes cover every link. Also forgets removed members. */
  #probePeers(): void {
    const { clock, replica } = this.#deps
    const known = this.#peers
    this.#peers = new Map()
    for (const { id, connected } of replica.view().peers) {
      const peer = known.get(id) ?? newPeerTally(id)
      this.#peers.set(id, peer)
      peer.isConnected = connected
      if (connected) this.#probe(id, peer)
      // At startup, there has been no time to connect.
      else if (known.has(id)) peer.failures++
    }
    this.#timer = clock.after(PROBE_INTERVAL_MS, () => this.#probePeers())
  }

  #probe(id: NodeId, peer: PeerTally): void {
    const { channels, clock, replica } = this.#deps
    const startedAt = clock.now()
    const ended = guarded((hasResponded: boolean): void => {
      timer.cancel()
      if (hasResponded) peer.roundTrips.add(clock.now() - startedAt)
      else peer.failures++
    }, replica.events.onError)
    const call = channels.to(id).call(PROBE_PATH, NO_BYTES, Infinity, {
      succeeded: () => ended(true),
      failed: ({ code }) => ended(code === status.UNIMPLEMENTED),
    })
    const timer = clock.after(PROBE_TIMEOUT_MS, () => {
      call.abort()
      ended(false)
    })
  }
}

/**
 * Balsa has no database quota. etcd's alerts compare the size with the quota to warn before writes stop, so this is
 * the size at which they would.
 */
export function quotaOf(
  { disk, view }: Pick<Reading, 'disk'> & { readonly view: Pick<Reading['view'], 'memory'> },
  minFreeBytes: number,
): number | undefined {
  if (disk === undefined) return undefined
  const { freeBytes, lowOnSpace, stateBytes } = disk
  if (lowOnSpace || view.memory?.isLow === true) return stateBytes
  const byDisk = stateBytes + Math.max(0, freeBytes - minFreeBytes)
  const usedRatio = view.memory?.usedRatio ?? 0
  return usedRatio < MEMORY_QUOTA_FROM_RATIO ? byDisk : Math.min(byDisk, Math.round(stateBytes / usedRatio))
}

function newPeerTally(id: NodeId): PeerTally {
  return {
    label: BigInt(memberIdOf(id)).toString(16),
    roundTrips: new Buckets(ROUND_TRIP_BOUNDS_MS),
    isConnected: false,
    sentBytes: 0,
    receivedBytes: 0,
    failures: 0,
  }
}

/** The size of entries is estimated, because encoding them again would copy every value. */
function sizeOf(message: Message): number {
  return message.type === 'append' ? sizeHint(message) : encodePeerFrame([message], 0).length
}
