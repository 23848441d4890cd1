import { type ArchiveStatus, archiveStatus } from '../recovery/archive.ts'
import {
  bool,
  bytes,
  type Codec,
  type Fields,
  list,
  message,
  nullable,
  optional,
  string,
  uint,
  uint32,
} from '../encoding/codec.ts'
import { type FollowStatus, followStatus } from '../recovery/follow.ts'

// Messages of cluster.proto. Those that the client library decodes have a codec here: see proto.ts.

/** Message StatusRequest of cluster.proto. */
export interface StatusRequest {
  /** How much recent activity to return, in milliseconds. 0: only the last second. */
  readonly activityMs: number
  /** Also query the other members, and wait this many milliseconds for them. */
  readonly surveyMs?: number | undefined
}

/** Message StatusResponse of cluster.proto. */
export interface StatusResponse {
  readonly id: string
  readonly clusterId: Uint8Array
  /** Empty if unknown. See ClusterRef. */
  readonly clusterIdentity: Uint8Array
  readonly clusterName: string
  readonly clientAddress: string
  readonly peerAddress: string
  /** One of follower, preCandidate, candidate, leader. */
  readonly role: string
  readonly term: number
  /** Empty if the leader is not known. */
  readonly leader: string
  readonly commitIndex: number
  readonly lastApplied: number
  readonly firstIndex: number
  readonly lastIndex: number
  readonly revision: number
  /** "serving", or why the node is not serving. */
  readonly health: string
  readonly stateHash: string
  readonly pid: number
  readonly version: string
  /** Empty if unknown. */
  readonly buildCommit: string
  readonly dataDir: string
  readonly sessions: number
  readonly clusterTimeMs: number
  readonly checkpointIndex: number
  readonly peers: readonly PeerStatus[]
  readonly compactedRevision: number
  /** The level in effect. */
  readonly featureLevel: number
  readonly maxFeatureLevel?: number | undefined
  /** Null if the disk's status could not be read. */
  readonly disk: DiskStatus | null
  readonly cache: CacheStatus | null
  readonly fastWrites: FastWritesStatus | null
  /** Null if the archive is off. */
  readonly archive: ArchiveStatus | null
  /** Null unless the node is the leader of a standby. */
  readonly follow: FollowStatus | null
  /** One for each port with TLS. */
  readonly certificates: readonly CertificateStatus[]
  /** Oldest first. Empty if the node has just started. */
  readonly activity: readonly NodeActivity[]
  /** Only with self-repair. */
  readonly voters?: VotersStatus | undefined
  readonly rivals: readonly RivalStatus[]
  /** The most serious first. Empty if the node is healthy. */
  readonly conditions: readonly ConditionStatus[]
  readonly memoryUse: readonly MemoryPartStatus[]
  /** Undefined if unknown. */
  readonly memoryLimit?: { readonly bytes: number; readonly source: string } | undefined
  readonly peerTransport?: string | undefined
  /** Undefined unless it was requested. */
  readonly survey?: PeerSurvey | undefined
}

/** Message PeerSurvey of cluster.proto. */
export interface PeerSurvey {
  readonly statuses: readonly Omit<StatusResponse, 'survey'>[]
  readonly learners: readonly string[]
}

/** A node's activity during one second. Latencies cover the last ten seconds, and are 0 if nothing was measured. */
export interface NodeActivity {
  /** The time since that second ended. */
  readonly ageMs: number
  /** A forwarded request is counted on both the forwarding node and the leader. */
  readonly readsPerSecond: number
  readonly writesPerSecond: number
  readonly failuresPerSecond: number
  readonly requestP50Micros: number
  readonly requestP99Micros: number
  /** The time it takes for a log write to reach the disk. */
  readonly syncP99Micros: number
  /** CPU usage, in thousandths of a core. */
  readonly millicores: number
  /** The resident memory of the process. */
  readonly memoryBytes: number
}

/** Message RivalStatus of cluster.proto. */
export interface RivalStatus {
  readonly id: string
  /** Empty if unknown. */
  readonly peerAddress: string
}

/** Message VotersStatus of cluster.proto. */
export interface VotersStatus {
  readonly ids: readonly string[]
  /** The node's `--voters` setting. */
  readonly configured: number
}

/** Message CertificateStatus of cluster.proto. */
export interface CertificateStatus {
  /** `clients` or `nodes`. */
  readonly port: string
  /** In Unix milliseconds. */
  readonly expiresAtMs: number
  /** Empty if it need not be renewed yet. */
  readonly warning: string
}

/** Message FastWritesStatus of cluster.proto. */
export interface FastWritesStatus {
  readonly held: number
  readonly refused: number
  readonly pending: number
}

/** Message CacheStatus of cluster.proto. */
export interface CacheStatus {
  readonly bytes: number
  readonly hits: number
  readonly misses: number
}

/** Message DiskStatus of cluster.proto. */
export interface DiskStatus {
  readonly logBytes: number
  readonly stateBytes: number
  readonly freeBytes: number
  readonly totalBytes: number
  readonly lowOnSpace: boolean
  readonly checkpointAgeMs: number
  readonly stateSpace: StateSpace | null
  readonly freeInodes?: number | undefined
}

/** Message StateSpace of cluster.proto. */
export interface StateSpace {
  readonly liveBytes: number
  readonly historyBytes: number
  readonly reclaimableBytes: number
}

/** Message PeerStatus of cluster.proto. */
export interface PeerStatus {
  readonly id: string
  readonly peerAddress: string
  readonly clientAddress: string
  readonly connected: boolean
  readonly refusal: string
  readonly progress: string
  readonly matchIndex: number
  readonly nextIndex: number
  readonly inFlightBytes: number
}

/** Message StateDigestsResponse of cluster.proto. */
export interface StateDigestsResponse {
  readonly id: string
  readonly clusterId: Uint8Array
  readonly digests: readonly { readonly index: number; readonly hash: string }[]
}

/** Message BackupResponse of cluster.proto. Has one of the two fields. */
export interface BackupResponse {
  readonly head?: BackupHead | null
  readonly chunk?: Uint8Array | null
}

/** Message BackupHead of cluster.proto. */
export interface BackupHead {
  readonly clusterId: Uint8Array
  /** For the client, which cannot read it from `meta`. */
  readonly clusterIdentity?: Uint8Array | undefined
  readonly clusterName: string
  readonly nodeId: string
  readonly version: string
  readonly meta: Uint8Array
  readonly estimatedBytes: number
}

/** Message TransferLeadershipRequest of cluster.proto. */
export interface TransferLeadershipRequest {
  /** The new leader. Empty: whichever node is ready first. */
  readonly to: string
}

/** Message TransferLeadershipResponse of cluster.proto. */
export interface TransferLeadershipResponse {
  readonly leader: string
  readonly term: number
}

const STATE_SPACE = message<StateSpace>({
  liveBytes: [1, uint],
  historyBytes: [2, uint],
  reclaimableBytes: [3, uint],
})

const DISK = message<DiskStatus>({
  logBytes: [1, uint],
  stateBytes: [2, uint],
  freeBytes: [3, uint],
  totalBytes: [4, uint],
  lowOnSpace: [5, bool],
  checkpointAgeMs: [6, uint],
  stateSpace: [7, nullable(STATE_SPACE, 'stateSpace')],
  freeInodes: [8, optional(uint)],
})

const CACHE = message<CacheStatus>({
  bytes: [1, uint],
  hits: [2, uint],
  misses: [3, uint],
})

const FAST_WRITES = message<FastWritesStatus>({
  held: [1, uint],
  refused: [2, uint],
  pending: [3, uint],
})

const CERTIFICATE = message<CertificateStatus>({
  port: [1, string],
  expiresAtMs: [2, uint],
  warning: [3, string],
})

const PEER = message<PeerStatus>({
  id: [1, string],
  peerAddress: [2, string],
  clientAddress: [3, string],
  connected: [4, bool],
  refusal: [5, string],
  progress: [6, string],
  matchIndex: [7, uint],
  nextIndex: [8, uint],
  inFlightBytes: [9, uint],
})

const ACTIVITY = message<NodeActivity>({
  ageMs: [1, uint],
  readsPerSecond: [2, uint],
  writesPerSecond: [3, uint],
  failuresPerSecond: [4, uint],
  requestP50Micros: [5, uint],
  requestP99Micros: [6, uint],
  syncP99Micros: [7, uint],
  millicores: [8, uint],
  memoryBytes: [9, uint],
})

interface MemoryPartStatus {
  readonly name: string
  readonly bytes: number
}

interface ConditionStatus {
  readonly kind: string
  readonly message: string
}

export const statusRequest: Codec<StatusRequest> = message<StatusRequest>({
  activityMs: [1, uint32],
  surveyMs: [2, optional(uint32)],
})

const OWN_STATUS = Object.freeze<Fields<Omit<StatusResponse, 'survey'>>>({
  id: [1, string],
  clusterId: [2, bytes],
  clusterName: [3, string],
  clientAddress: [4, string],
  peerAddress: [5, string],
  role: [6, string],
  term: [7, uint],
  leader: [8, string],
  commitIndex: [9, uint],
  lastApplied: [10, uint],
  firstIndex: [11, uint],
  lastIndex: [12, uint],
  revision: [13, uint],
  health: [14, string],
  stateHash: [15, string],
  pid: [16, uint],
  version: [17, string],
  buildCommit: [33, string],
  voters: [
    34,
    optional(message<VotersStatus>({ ids: [1, list(string, 'voters')], configured: [2, uint32] })),
  ],
  dataDir: [18, string],
  sessions: [19, uint],
  clusterTimeMs: [20, uint],
  checkpointIndex: [21, uint],
  peers: [22, list(PEER, 'peers')],
  compactedRevision: [23, uint],
  featureLevel: [26, uint],
  maxFeatureLevel: [39, optional(uint)],
  disk: [24, nullable(DISK, 'disk')],
  cache: [25, nullable(CACHE, 'cache')],
  fastWrites: [27, nullable(FAST_WRITES, 'fastWrites')],
  certificates: [28, list(CERTIFICATE, 'certificates')],
  activity: [29, list(ACTIVITY, 'activity')],
  archive: [30, nullable(archiveStatus, 'archive')],
  follow: [31, nullable(followStatus, 'follow')],
  clusterIdentity: [32, bytes],
  rivals: [35, list(message<RivalStatus>({ id: [1, string], peerAddress: [2, string] }), 'rivals')],
  conditions: [37, list(message<ConditionStatus>({ kind: [1, string], message: [2, string] }), 'conditions')],
  memoryUse: [
    38,
    list(message<MemoryPartStatus>({ name: [1, string], bytes: [2, uint] }), 'parts of memory'),
  ],
  memoryLimit: [
    36,
    optional(message<NonNullable<StatusResponse['memoryLimit']>>({ bytes: [1, uint], source: [2, string] })),
  ],
  peerTransport: [41, optional(string)],
})

const SURVEY = message<PeerSurvey>({
  statuses: [1, list(message<Omit<StatusResponse, 'survey'>>(OWN_STATUS), 'statuses')],
  learners: [2, list(string, 'learners')],
})

export const statusResponse: Codec<StatusResponse> = message<StatusResponse>({
  ...OWN_STATUS,
  survey: [40, optional(SURVEY)],
})

export const transferRequest: Codec<TransferLeadershipRequest> = message<TransferLeadershipRequest>({
  to: [1, string],
})

export const transferResponse: Codec<TransferLeadershipResponse> = message<TransferLeadershipResponse>({
  leader: [1, string],
  term: [2, uint],
})
