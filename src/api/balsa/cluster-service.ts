import { resolve } from 'node:path'
import { type Clock, waitAtMost } from '../../common/clock.ts'
import {
  transferRequest,
  transferResponse,
  type CertificateStatus,
  type PeerStatus,
  type StatusRequest,
  type StatusResponse,
  type TransferLeadershipRequest,
  type TransferLeadershipResponse,
} from '../../wire/admin/cluster.ts'
import { transferMethod } from '../../wire/services.ts'
import { ActivityRecorder, type ProcessUsage } from '../../telemetry/activity.ts'
import type { RequestMeter } from '../../requests/request-meter.ts'
import type { Method } from '../../requests/request.ts'
import type { NodeConfig } from '../../config/config.ts'
import type { DiskStatus } from '../../replica/health/disk-status.ts'
import type { Members } from '../../replica/membership/members.ts'
import { notLeader } from '../../replica/refusals.ts'
import type { ReplicaView, Replica } from '../../replica/replica.ts'
import { healthOf, type NodeCondition } from '../../replica/health/conditions.ts'
import { expectedDetail } from './operator-method.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'

/** Information about this node that the replica does not have. */
export interface NodeDescription {
  readonly config: NodeConfig
  readonly members: Members
  readonly clusterId: Uint8Array
  readonly clusterName: string
  readonly clientAddress: string
  readonly peerAddress: string
  readonly version: string
  readonly buildCommit?: string | undefined
  readonly pid: number
  readonly usage: ProcessUsage
  readonly archive: () => StatusResponse['archive']
  readonly follow: () => StatusResponse['follow']
  readonly conditions: () => readonly NodeCondition[]
  /** Resolves once the conditions that take a moment to check are up to date. */
  readonly refreshConditions?: (() => Promise<void>) | undefined
  readonly memoryUse: () => StatusResponse['memoryUse']
  readonly certificates: () => readonly CertificateStatus[]
}

/** Reads the status of this node, and of its peers as it sees them. */
export type ReadStatus = (request: StatusRequest) => Promise<StatusResponse>

/** Consoles poll every second, so they get cached file sizes up to this many milliseconds old. */
const DISK_CACHE_MS = 5000

/** How long a console request waits for the disk, in milliseconds. A node with a hung disk must still show up. */
const DISK_WAIT_MS = 100

/** The timeout for a status's password check, in milliseconds. A flood of logins may be ahead of it. */
const CONDITIONS_WAIT_MS = 500

/** Returns two status readers: `exact` inspects every file on each call, and `quick` only periodically. */
export function statusReaders(
  replica: Replica,
  description: NodeDescription,
  meter: RequestMeter,
  clock: Clock,
): Readonly<Record<'exact' | 'quick', ReadStatus>> {
  const activity = new ActivityRecorder(meter, replica.logWrites.durations, clock, description.usage)
  void replica.stopped.then(() => activity.stop())
  let staleAt = -Infinity
  const readDisk = (waitMs?: number): Promise<unknown> => {
    staleAt = clock.now() + DISK_CACHE_MS
    return replica.diskStatus.read(waitMs)
  }
  const status = ({ activityMs }: StatusRequest): StatusResponse => ({
    ...statusOf(replica.view(), replica.diskStatus.last, description),
    activity: activity.recent(activityMs),
  })
  return {
    async exact(request) {
      const refreshed = description.refreshConditions?.()
      await Promise.all([readDisk(), refreshed && waitAtMost(clock, CONDITIONS_WAIT_MS, refreshed)])
      return status(request)
    },
    async quick(request) {
      if (clock.now() >= staleAt) await readDisk(DISK_WAIT_MS)
      return status(request)
    },
  }
}

/** `Cluster.TransferLeadership`: the leader hands leadership to another node. */
export function transferAtLeader(
  replica: Pick<Replica, 'accessControl' | 'leaderHint' | 'leadership' | 'status'>,
): Method<TransferLeadershipRequest, TransferLeadershipResponse> {
  return {
    path: transferMethod.path,
    request: transferRequest,
    response: transferResponse,
    kind: 'other',
    class: 'control',
    execute(request) {
      const { to } = request.body
      const leader = replica.leaderHint()
      if (replica.status.role !== 'leader' && leader !== undefined && !request.caller.forwarded) {
        request.fail(notLeader(replica.status, () => leader.clientAddress))
        return
      }
      const refusal = replica.accessControl.refusalOf(request.user, ADMIN_ONLY)
      if (refusal !== undefined) return request.fail(refusal)
      return replica.leadership.transferTo(to === '' ? undefined : to).then(
        (newLeader) => request.succeed(newLeader),
        (error: unknown) => request.fail(expectedDetail(error)),
      )
    },
  }
}

function statusOf(
  view: ReplicaView,
  disk: DiskStatus | undefined,
  description: NodeDescription,
): Omit<StatusResponse, 'activity'> {
  const { config, members, clusterId, clusterName, clientAddress, peerAddress, version, pid } = description
  const conditions = description.conditions()
  return {
    id: view.id,
    clusterId,
    clusterIdentity: view.clusterIdentity ?? new Uint8Array(0),
    clusterName,
    clientAddress,
    peerAddress,
    role: view.role,
    term: view.term,
    leader: view.leader ?? '',
    commitIndex: view.commitIndex,
    lastApplied: view.lastApplied,
    firstIndex: view.firstIndex,
    lastIndex: view.lastIndex,
    revision: view.revision,
    health: healthOf(conditions),
    stateHash: view.stateHash,
    pid,
    version,
    buildCommit: description.buildCommit ?? '',
    dataDir: resolve(config.dataDir),
    sessions: view.sessions,
    clusterTimeMs: view.clusterTimeMs,
    checkpointIndex: view.checkpointIndex,
    peers: view.peers.map((peer) => peerStatus(peer, view, members)),
    rivals: view.rivals,
    compactedRevision: view.compactedRevision,
    featureLevel: view.featureLevel,
    ...(config.maxFeatureLevel > 0 && { maxFeatureLevel: config.maxFeatureLevel }),
    disk: disk ?? null,
    cache: view.cache,
    archive: description.archive(),
    follow: description.follow(),
    fastWrites: view.fastWrites,
    certificates: description.certificates(),
    conditions,
    memoryUse: description.memoryUse(),
    peerTransport: config.peerTransport ?? 'builtin',
    ...(config.memorySource && { memoryLimit: { bytes: config.memory, source: config.memorySource } }),
    ...(config.selfRepair &&
      config.voters > 0 && { voters: { ids: members.configuration.voters, configured: config.voters } }),
  }
}

function peerStatus(peer: ReplicaView['peers'][number], view: ReplicaView, members: Members): PeerStatus {
  const progress = view.followers.find(({ id }) => id === peer.id)
  return {
    ...peer,
    peerAddress: members.contactOf(peer.id)?.peerAddress ?? '',
    progress: progress?.state ?? '',
    matchIndex: progress?.matchIndex ?? 0,
    nextIndex: progress?.nextIndex ?? 0,
    inFlightBytes: progress?.inFlightBytes ?? 0,
  }
}
